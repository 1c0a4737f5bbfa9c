"""Raft's timeouts grow with the cluster."""

import pytest

from manager.server.config import TIMING, timing_for


@pytest.mark.parametrize(
    ("timeout_factor", "nodes", "tasks", "factor"),
    [(1, 200, 10_000, 1), (1, 1_000, 0, 3), (1, 1_000, 50_000, 5), (1, 10_000, 500_000, 8), (3, 500, 0, 6)],
)
def test_election_timeout_grows_with_nodes_and_tasks(timeout_factor, nodes, tasks, factor):
    timing = timing_for(timeout_factor, nodes, tasks)
    assert timing.election_min == factor * TIMING.election_min
    assert (timing.lease, timing.response) == (TIMING.lease, timeout_factor * TIMING.response)
