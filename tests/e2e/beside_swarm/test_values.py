"""Both sides get values at the edges of specs. Their outcomes differ exactly as the manual says."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml

from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.swarm import Swarm
from tests.support.spec_edges.differences import disagreements
from tests.support.spec_edges.outcomes import RECORDING, Judge, Outcomes, recorded
from tests.support.spec_edges.samples import IMAGE

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
HEADING = "# The outcomes of Docker Swarm 20.10. tests/README.md says how to record them again.\n"
THREADS = 12


@contextmanager
def suitable_host() -> Iterator[Cluster]:
    """Create a host that has the image and the generic resource of the samples."""
    with new_hosts(managers=1, workers=0) as cluster:
        host = cluster.host("m1")
        host.run("docker", "tag", "busybox", IMAGE)
        host.path("/etc/docker/daemon.json").write_text(json.dumps({"node-generic-resources": ["gpu=2"]}))
        host.poweroff()
        host.boot()
        host.wait_for_engine()
        yield cluster


def as_text(outcomes: Outcomes) -> str:
    return yaml.safe_dump(outcomes, sort_keys=False, default_flow_style=None, width=1000)


def test_pyswarm_differs_from_swarm_exactly_as_the_manual_says() -> None:
    with suitable_host() as cluster:
        cluster.form(*LONG_HEARTBEAT)
        judge = Judge(cluster.api("m1"), runs_tasks=True)
        outcomes = judge.outcomes(THREADS)
    if lines := disagreements(recorded(), outcomes, judge.reasons):
        pytest.fail("\n".join(lines), pytrace=False)


def test_recording_matches_real_swarm() -> None:
    with suitable_host() as cluster:
        swarm = Swarm(cluster)
        swarm.form()
        outcomes = Judge(swarm.api(), runs_tasks=True).outcomes(THREADS)
    if os.environ.get("PYSWARM_SWARM_RECORD"):
        RECORDING.write_text(HEADING + as_text(outcomes))
    assert as_text(outcomes) == as_text(recorded())
