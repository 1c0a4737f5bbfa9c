"""A leader without other members takes no turns while it has no work."""

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from tests.support.raft_sim.member import Member
from tests.support.raft_sim.simulated import simulated
from tests.support.raft_sim.world import World


def turns_in_a_minute(world: World, member: Member) -> int:
    world.run(1)  # the last work ends
    algorithm = member.thread.algorithm
    with mock.patch.object(algorithm, "step", wraps=algorithm.step) as step:
        world.run(60)
    return step.call_count


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    """A cluster of one member, which rests."""
    with simulated(1, tmp_path, 1) as made:
        assert turns_in_a_minute(made, made.await_leader()) == 0
        yield made


def test_resting_leader_keeps_its_lease_and_commits_at_once(world: World) -> None:
    leader = world.await_leader()
    assert leader.holds_lease
    leader.propose(7)
    world.run_until(lambda: world.acked == [7], 0.1, "the write is committed")
    assert turns_in_a_minute(world, leader) == 0


def test_resting_leader_finishes_a_key_rotation(world: World) -> None:
    leader = world.await_leader()
    leader.propose(7)
    world.run(1)
    rotation = leader.spawn(leader.node.rotate_key())
    world.run_until(rotation.done, 2, "the old key is deleted")
    assert not leader.thread.algorithm._state.keys.rotating
    assert turns_in_a_minute(world, leader) == 0


def test_leader_sends_heartbeats_once_a_member_has_joined(world: World) -> None:
    leader = world.await_leader()
    joiner = world.create_member(2)
    world.check_all_connections()
    world.request_join(joiner)
    world.run_until(lambda: leader.node._members.is_voter(joiner.id), 10, "the joiner is a voter")
    term = leader.term
    assert turns_in_a_minute(world, leader) > 60
    assert (leader.leads, joiner.term) == (True, term)
