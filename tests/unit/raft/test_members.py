"""Tests how managers join, change their address, restart, hand over the leadership and leave, with real gRPC and files.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import (
    FailedPrecondition,
    NotLeader,
    PermissionDenied,
    Unavailable,
    UnknownOutcome,
)
from raft import Timing, wipe
from raft.membership import Change, ChangePending
from tests.support.raft.managers import STEADY, Manager, cluster, commit, until, wait_until_applied
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


async def test_RFT_02_second_join_only_updates_the_address(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await follower.raft.join(leader.addr)
        assert len(leader.raft.members()) == 3
        await follower.stop()
        before = follower.addr
        await follower.start(keep_addr=False)
        assert follower.addr != before
        await follower.raft.join(leader.addr)
        member = {m.node_id: m for m in leader.raft.members()}[follower.id]
        assert (member.addr, len(leader.raft.members())) == (follower.addr, 3)


async def test_RFT_02_new_address_of_a_restarted_manager_is_recorded(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await follower.stop()
        await follower.start(keep_addr=False)
        await until(lambda: follower.addr in {m.addr for m in leader.raft.members()})
        await commit(group, b"found")
        await wait_until_applied(group.managers, b"found")
        assert all(follower.addr in {m.addr for m in manager.raft.members()} for manager in group.managers)


async def test_RFT_02_new_address_is_recorded_after_failed_attempts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        change = leader.raft._proposals.change
        refusals = [ChangePending(), UnknownOutcome()]

        async def fail_twice(one: Change) -> None:
            if refusals:
                raise refusals.pop()
            await change(one)

        monkeypatch.setattr(leader.raft._proposals, "change", fail_twice)
        await follower.stop()
        await follower.start(keep_addr=False)
        await until(lambda: follower.addr in {m.addr for m in leader.raft.members()})
        assert not refusals


async def test_copy_of_a_member_gets_its_place_only_after_the_member_has_stopped(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await commit(group, b"before")
        await wait_until_applied(group.managers, b"before")
        copy = Manager(group.authority, tmp_path, replace(STEADY, catch_up=SECOND))
        copy.credentials = follower.credentials
        shutil.copytree(follower.folder, copy.folder)
        await copy.start()
        try:
            with pytest.raises(Unavailable, match="still runs at another address"):
                await copy.raft.join(leader.addr)
            assert follower.addr in {member.addr for member in leader.raft.members()}
            await follower.stop()
            await until(lambda: copy.addr in {member.addr for member in leader.raft.members()})
        finally:
            await copy.stop()


async def test_RFT_02_unreachable_advertised_address_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        stranger = Manager(group.authority, tmp_path, STEADY)
        await stranger.start()
        try:
            own = stranger.raft.own
            stranger.raft.own = replace(own, addr="127.0.0.1:1")
            with pytest.raises(FailedPrecondition, match=r"cannot reach manager .* at 127\.0\.0\.1:1.*open that port"):
                await stranger.raft.join(group.managers[0].addr)
            other = group.managers[0].addr
            stranger.raft.own = replace(own, addr=other)
            with pytest.raises(FailedPrecondition, match=f"cannot reach manager .* at {other}"):
                await stranger.raft.join(other)
            assert len(group.managers[0].raft.members()) == 1
            stranger.raft.own = own
            assert len(await stranger.raft.join(other)) == 2
        finally:
            await stranger.stop()


async def test_RFT_03_all_managers_can_restart_together(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        for number in range(30):
            await commit(group, b"%d" % number)
        await asyncio.gather(*(manager.kill() for manager in group.managers))
        await asyncio.gather(*(manager.start() for manager in group.managers))
        await commit(group, b"after")
        await wait_until_applied(group.managers, b"after")
        expected = [b"%d" % number for number in range(30)] + [b"after"]
        assert all(manager.notebook.commands == expected for manager in group.managers)
        assert sum(manager.leadership.is_leader for manager in group.managers) == 1


async def test_RFT_03_managers_can_restart_one_after_another(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        for number, manager in enumerate(group.managers):
            await commit(group, b"%d" % number)
            await manager.stop()
            await manager.start()
        await commit(group, b"after")
        await wait_until_applied(group.managers, b"after")
        assert all(manager.notebook.commands == [b"0", b"1", b"2", b"after"] for manager in group.managers)


async def test_leader_reconnects_at_once_to_a_restarted_manager(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader, restarted = group.managers[0], group.managers[1]
        link = leader.raft._links._links[restarted.id]
        link._backoff.next = lambda: 3600.0  # type: ignore[method-assign]
        await restarted.kill()
        await until(lambda: not link.up)
        await restarted.start()
        await until(lambda: restarted.leadership.leader_id == leader.id)


async def test_RFT_04_member_that_lost_its_log_must_be_removed_and_join_again(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        victim = next(manager for manager in group.managers if manager is not leader)
        await victim.stop()
        wipe(victim.folder)
        await victim.start()
        with pytest.raises(FailedPrecondition, match="has lost its log; demote it, then promote it again"):
            await victim.raft.join(leader.addr)
        assert victim.notebook.commands == []
        await leader.raft.remove_member(victim.id)
        await victim.raft.join(leader.addr)
        await commit(group, b"back")
        await wait_until_applied(group.managers, b"back")


async def test_removed_manager_is_notified_and_can_join_only_without_its_old_log(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        victim = next(manager for manager in group.managers if manager is not leader)
        await leader.raft.remove_member(victim.id)
        assert len(leader.raft.members()) == 2
        await asyncio.wait_for(victim.raft.removed.wait(), TIMEOUT)
        with pytest.raises(PermissionDenied, match="cannot come back with its old state"):
            await victim.raft.join(leader.addr)
        await victim.stop()
        wipe(victim.folder)
        await victim.start()
        assert len(await victim.raft.join(leader.addr)) == 3


async def test_ROL_01_removal_that_would_lose_the_quorum_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        dead, alive = (manager for manager in group.managers if manager is not leader)
        await dead.kill()
        await until(lambda: sum(m.reachable for m in leader.raft.members()) == 2)
        with pytest.raises(FailedPrecondition, match="would lose its quorum: only 1 of the 2 remaining"):
            await leader.raft.remove_member(alive.id)
        await leader.raft.remove_member(dead.id)
        await leader.raft.remove_member(alive.id)
        with pytest.raises(FailedPrecondition, match="the last manager cannot be removed"):
            await leader.raft.remove_member(leader.id)
        await commit(group, b"alone", dead, alive)


async def test_ROL_01_leader_hands_over_when_asked_to_remove_itself(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        first = await group.leader()
        with pytest.raises(NotLeader):
            await first.raft.remove_member(first.id)
        second = await group.leader(first)
        await second.raft.remove_member(first.id)
        assert first.id not in {m.node_id for m in second.raft.members()}
        await asyncio.wait_for(first.raft.removed.wait(), TIMEOUT)


async def test_leader_hands_over_before_it_stops(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        first = await group.leader()
        term = first.leadership.term
        await first.stop()
        second = await group.leader(first)
        assert second.leadership.term == term + 1
        await commit(group, b"after", first)


async def test_RFT_07_leader_with_a_blocked_event_loop_hands_over(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        first = await group.leader()
        term = first.leadership.term
        stuck = first.raft._mailbox.stuck
        assert stuck is not None
        stuck()
        second = await group.leader(first)
        assert second.leadership.term == term + 1
        await commit(group, b"after", first)
    async with cluster(tmp_path / "lone", 1) as group:
        (lone,) = group.managers
        stuck = lone.raft._mailbox.stuck
        assert stuck is not None
        stuck()
        await lone.propose(b"still leading")


async def test_longer_timeouts_keep_a_pausing_leader_but_not_a_crashed_one(tmp_path: Path) -> None:
    short = Timing()
    async with cluster(tmp_path, 3, replace(short, check_quorum=3 * SECOND)) as group:
        for manager in group.managers:
            manager.raft.set_timing(short.for_long_pauses(1_000))
        await commit(group, b"before")
        await wait_until_applied(group.managers, b"before")
        first = await group.leader()
        leadership, mailbox = first.leadership, first.raft._mailbox
        send, mailbox._send = mailbox._send, lambda *message: None
        await asyncio.sleep(4)
        mailbox._send = send
        assert first.leadership == leadership
        assert {manager.leadership.term for manager in group.managers} == {leadership.term}
        await first.kill()
        await commit(group, b"after", first)
