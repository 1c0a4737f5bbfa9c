"""How quickly members detect that other members are unreachable."""

from pathlib import Path

import pytest

from core.clock import SECOND
from tests.support.raft_sim.simulated import simulated
from tests.support.raft_sim.world import MANAGER_TIMING, drop_everything

REFUSED_WITHIN = 2.0
"""The longest time from the loss of the quorum until members refuse requests, in seconds."""


@pytest.mark.parametrize("size", [3, 5])
def test_leader_detects_lost_quorum_within_two_seconds(size: int, tmp_path: Path) -> None:
    with simulated(size, tmp_path, size, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        world.run(world.rng.uniform(1, 2))
        assert leader.status.unresponsive == frozenset()
        drop_everything(world, leader)
        others = frozenset(world.members) - {leader.id}
        world.run_until(
            lambda: leader.status.unresponsive == others, REFUSED_WITHIN - 0.1, "the leader detects the loss"
        )
        assert leader.status.is_leader
        assert MANAGER_TIMING.silence < REFUSED_WITHIN * SECOND


def test_leader_detects_lost_and_returned_follower(tmp_path: Path) -> None:
    with simulated(1, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        away = next(member for member in world.members.values() if member is not leader)
        drop_everything(world, away)
        world.run_until(lambda: leader.status.unresponsive == {away.id}, REFUSED_WITHIN, "the leader detects the loss")
        world.heal()
        world.run_until(lambda: not leader.status.unresponsive, 1, "the follower is reachable again")


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("size", [3, 5])
def test_follower_detects_lost_quorum_within_two_seconds(seed: int, size: int, tmp_path: Path) -> None:
    """All other hosts lose power. No connection is closed, so only missing responses show the loss."""
    with simulated(seed, tmp_path, size, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        world.run(world.rng.uniform(1, 2))
        survivor = next(member for member in world.members.values() if member is not leader)
        drop_everything(world, survivor)
        world.run_until(lambda: not survivor.node.has_quorum, REFUSED_WITHIN, "the follower detects the loss")
        assert "can be reached" in survivor.node.no_leader().message
        assert f"1 of {size}" in survivor.node.no_leader().message
        world.heal()
        world.run_until(lambda: survivor.node.has_quorum, 2, "the quorum is back")
        world.run_until(lambda: not survivor.status.unresponsive, 2, "all members are reachable again")
