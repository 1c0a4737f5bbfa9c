"""Learners become voters, even after a crash of the leader or a broken connection."""

from pathlib import Path

import pytest

from tests.support.raft_sim.member import Member
from tests.support.raft_sim.simulated import simulated
from tests.support.raft_sim.world import MANAGER_TIMING, World, drop_everything


def add_learner(world: World, leader: Member) -> Member:
    """Add a disconnected member, and wait until all others have recorded it as a learner."""
    joiner = world.create_member(9)
    drop_everything(world, joiner)
    world.check_all_connections()
    world.request_join(joiner)
    standings = [member.node._view for member in world.members.values() if member is not joiner]
    world.run_until(
        lambda: all(joiner.id in view.committed.learners for view in standings),
        5,
        "all other members record the learner",
    )
    assert not leader.node._members.is_voter(joiner.id)
    return joiner


def is_voter(world: World, joiner: Member) -> bool:
    leader = world.leader()
    return leader is not None and leader.node._members.is_voter(joiner.id)


@pytest.mark.parametrize("seed", range(5))
def test_learner_becomes_voter_even_if_it_is_the_first_to_answer_a_new_leader(seed: int, tmp_path: Path) -> None:
    with simulated(seed, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        joiner = add_learner(world, leader)
        others = [member.id for member in world.members.values() if member not in (leader, joiner)]
        world.delays = {(others[0], others[1]): 0.3, (others[1], others[0]): 0.3}
        world.heal()
        leader.crash()
        world.check_all_connections()
        world.run_until(lambda: is_voter(world, joiner), 10, "the joiner is a voter")


@pytest.mark.parametrize("seed", range(5))
def test_learner_becomes_voter_after_a_long_disconnection(seed: int, tmp_path: Path) -> None:
    with simulated(seed, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        joiner = add_learner(world, leader)
        world.heal()
        world.run(0)
        drop_everything(world, joiner)
        world.run_until(lambda: leader.status.unresponsive == {joiner.id}, 5, "the leader detects the loss")
        world.heal()
        world.run_until(lambda: is_voter(world, joiner), 5, "the joiner is a voter")
