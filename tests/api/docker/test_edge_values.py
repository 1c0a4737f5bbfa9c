"""pyswarm accepts the values at the edges of specs that a real Docker Swarm runs, except as the manual says."""

import asyncio
from pathlib import Path

import pytest

from pyswarm.client.connection import Client
from tests.support.spec_edges.differences import disagreements
from tests.support.spec_edges.outcomes import Judge, recorded


@pytest.mark.slow
@pytest.mark.usefixtures("session", "cluster")
async def test_refusals_differ_from_swarm_exactly_as_the_manual_says(socket_path: Path) -> None:
    judge = Judge(Client(f"unix://{socket_path}"), runs_tasks=False)
    outcomes = await asyncio.to_thread(judge.outcomes)
    if lines := disagreements(recorded(), outcomes, judge.reasons):
        pytest.fail("\n".join(lines), pytrace=False)
