"""A crashed leader is replaced quickly. Broken connections alone do not cause a change of leader.

pyswarm corrects the defect L1 of the Raft library pysyncobj; see docs/internals/raft.md. The id RFT_01 refers to
docs/internals/swarm-behaviour.md.
"""

from pathlib import Path

import pytest

from tests.support.raft_sim.simulated import simulated
from tests.support.raft_sim.stage import Stage
from tests.support.raft_sim.world import MANAGER_TIMING


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("seed", range(10))
def test_RFT_01_crashed_leader_is_replaced_when_its_lease_has_ended(seed: int, size: int, tmp_path: Path) -> None:
    with simulated(seed, tmp_path, size, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        world.run(world.rng.uniform(1, 2))
        leader.crash()
        world.check_all_connections()
        world.run_until(lambda: world.leader() is not None, 0.95, "a new leader before the election time-out")


def test_unresponsive_leader_is_replaced_after_the_election_timeout(tmp_path: Path) -> None:
    with simulated(1, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        world.run(1)
        leader.freeze(100)
        world.run(0.85)
        assert all(member.status.leader == leader.id for member in world.members.values())
        world.run_until(lambda: world.leader() not in (None, leader), 4, "a new leader")


@pytest.mark.parametrize("seconds", [1.2, 2, 5, 60])
def test_suspension_of_all_members_does_not_change_the_leader(seconds: float, tmp_path: Path) -> None:
    for seed in range(10):
        folder = tmp_path / str(seed)
        folder.mkdir()
        with simulated(seed, folder, 3, timing=MANAGER_TIMING) as world:
            leader = world.await_leader()
            world.run(world.rng.uniform(1, 2))
            term = leader.status.term
            for _ in range(3):
                for member in world.members.values():
                    member.freeze(seconds + world.rng.uniform(0, 0.05))
                world.run(seconds + 4)
                assert (world.leader(), leader.status.term) == (leader, term)


def test_leader_that_crashed_during_a_suspension_is_replaced(tmp_path: Path) -> None:
    with simulated(1, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        world.run(1)
        for member in world.members.values():
            member.freeze(5)
        world.run(1)
        leader.crash()
        world.run(4)
        world.run_until(lambda: world.leader() not in (None, leader), 4, "a new leader")


@pytest.mark.parametrize("factor", [1, 4])
def test_longer_timeouts_keep_the_leader_while_packets_get_lost(factor: int, tmp_path: Path) -> None:
    with simulated(1, tmp_path, 3, timing=MANAGER_TIMING, timeout_factors=(factor,)) as world:
        leader = world.await_leader()
        term = leader.status.term
        for other in world.members.values():
            if other is not leader:
                world.partition(leader.id, other.id, both=True, noticed=False)
        world.run(3.5)
        world.heal()
        world.run(5)
        assert (world.await_leader().status.term == term) == (factor > 1)


@pytest.mark.parametrize("slow", [1, 2, 3])
def test_crashed_leader_is_replaced_if_members_have_different_timeouts(slow: int, tmp_path: Path) -> None:
    factors = tuple(5 if number == slow else 1 for number in (1, 2, 3))
    with simulated(1, tmp_path, 3, timing=MANAGER_TIMING, timeout_factors=factors) as world:
        for _ in range(3):
            leader = world.await_leader()
            world.run(1)
            leader.crash()
            world.await_leader()
            leader.start()


@pytest.mark.parametrize("both", [True, False])
def test_L1_one_broken_connection_does_not_change_the_leader(both: bool, tmp_path: Path) -> None:
    with simulated(2, tmp_path, 3, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        term = leader.status.term
        cut_off, other = (member for member in world.members.values() if member is not leader)
        for _ in range(5):
            world.partition(leader.id, cut_off.id, both)
            world.check_all_connections()
            world.run(4)
            assert cut_off.status.leader == ""
            assert other.status.leader == leader.id
            world.heal()
            world.check_all_connections()
            world.run(1)
        leader.propose(1)
        world.run(1)
        assert all(member.values == [1] for member in world.members.values())
        assert (world.await_leader(), leader.status.term) == (leader, term)


def test_L1_short_disconnections_do_not_change_the_leader(tmp_path: Path) -> None:
    """Each renewal of a certificate causes a short disconnection."""
    with simulated(3, tmp_path, 5, timing=MANAGER_TIMING) as world:
        leader = world.await_leader()
        term = leader.status.term
        for _ in range(20):
            for other in world.members.values():
                if other is not leader:
                    world.partition(leader.id, other.id, both=True)
            world.check_all_connections()
            world.run(0.2)
            world.heal()
            world.check_all_connections()
            world.run(0.5)
        assert (world.await_leader(), leader.status.term) == (leader, term)


def test_L1_late_vote_elects_no_second_leader_during_a_lease(tmp_path: Path) -> None:
    """With two leaders, reads at the old leader could miss writes that the new leader has acknowledged."""
    reached = [vote_arrived_during_lease(seed, tmp_path / str(seed)) for seed in range(1, 7)]
    assert any(reached)


def vote_arrived_during_lease(seed: int, folder: Path) -> bool:
    """Deliver a delayed vote to a candidate that has meanwhile received messages from the leader.

    Return whether the leader still had its lease when the vote arrived. If not, the run proves nothing.
    """
    folder.mkdir()
    with simulated(seed, folder, 3) as world:
        stage = Stage(world)
        leader, follower, other = stage.members
        stage.elect(leader)
        world.run(0.3)
        leader.may_campaign = other.may_campaign = False
        follower.may_campaign = True
        stage.cut_one_way(leader, follower, other)
        stage.hold(other, follower)
        world.run_until(lambda: stage.held(other, follower), 5, "a vote on its way to the follower")
        world.cut.pop((leader.id, follower.id))
        world.run(0.1)
        stage.cut(leader, follower)
        reached = leader.leads and leader.holds_lease
        for deliver in world.held.pop((other.id, follower.id)):
            world.loop.call_soon(deliver, context=follower.context)
        for _ in range(200):
            world.run(0.002)
            assert not (follower.leads and leader.holds_lease)
        return reached
