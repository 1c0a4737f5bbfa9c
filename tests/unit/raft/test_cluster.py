"""Tests clusters of members with real gRPC, mutual TLS and files.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import os
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import (
    NoQuorum,
    NotLeader,
    ShuttingDown,
    Unavailable,
    UnknownOutcome,
)
from raft.algorithm.snapshots import MIN_GROWTH
from raft.storage.snapshot import FILE as SNAPSHOT
from raft.storage.snapshot import SnapshotWriter
from tests.support.raft.managers import HASTY, SMALL, STEADY, cluster, commit, until, wait_until_applied

pytestmark = pytest.mark.slow


async def test_single_manager_leads_and_accepts_writes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        assert await manager.propose(b"one") < await manager.propose(b"two")
        await manager.raft.read_barrier()
        assert manager.notebook.commands == [b"one", b"two"]
        assert [(m.node_id, m.reachable, m.leader) for m in manager.raft.members()] == [(manager.id, True, True)]


async def test_RFT_01_writes_continue_after_the_leader_crashes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        first = await group.leader()
        await commit(group, b"before")
        await first.kill()
        await commit(group, b"after", first)
        await first.start()
        await wait_until_applied(group.managers, b"after")
        assert all(manager.notebook.commands == [b"before", b"after"] for manager in group.managers)


async def test_RFT_01_writes_continue_after_a_follower_crashes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await follower.kill()
        await commit(group, b"without it", follower)
        await follower.start()
        await wait_until_applied(group.managers, b"without it")


async def test_RFT_01_writes_need_a_quorum(tmp_path: Path) -> None:
    async with cluster(tmp_path, 5) as group:
        leader = await group.leader()
        dead = [manager for manager in group.managers if manager is not leader][:3]
        for manager in dead:
            await manager.kill()
        leader.shorten_response_timeout()
        with pytest.raises(UnknownOutcome, match="2 of 5 managers can be reached"):
            await leader.propose(b"in doubt")
        with pytest.raises(NoQuorum, match="2 of 5 managers can be reached and 3 are needed"):
            await leader.propose(b"refused")
        await dead[0].start()
        await commit(group, b"again", *dead[1:])
        survivors = [manager for manager in group.managers if manager not in dead[1:]]
        await wait_until_applied(survivors, b"again")
        assert all(b"refused" not in manager.notebook.commands for manager in survivors)


async def test_RFT_01_leader_that_gets_no_responses_refuses_writes(tmp_path: Path) -> None:
    """The connections stay open, as if a switch dropped all packets."""
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        leader.shorten_response_timeout()
        for manager in group.managers:
            manager.raft._links.send = lambda receiver, message: None  # type: ignore[method-assign]
        with pytest.raises(UnknownOutcome, match="1 of 3 managers can be reached"):
            await leader.propose(b"in doubt")
        assert leader.leadership.is_leader
        assert [member.reachable for member in leader.raft.members()].count(True) == 1
        with pytest.raises(NoQuorum, match="1 of 3 managers can be reached and 2 are needed"):
            await leader.propose(b"refused")
        with pytest.raises(NoQuorum):
            await leader.raft.read_barrier()


async def test_pending_writes_have_an_unknown_outcome_if_the_manager_is_stopped(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        for manager in group.managers:
            manager.raft._links.send = lambda receiver, message: None  # type: ignore[method-assign]
        waiting = asyncio.create_task(leader.propose(b"in doubt"))
        await asyncio.sleep(0)
        leader.raft._end(ShuttingDown())
        with pytest.raises(UnknownOutcome, match="stopped before it could confirm"):
            await waiting
        with pytest.raises(ShuttingDown):
            await leader.propose(b"refused")


async def test_RFT_06_outdated_and_new_members_receive_a_snapshot(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3, SMALL) as group:
        leader = await group.leader()
        away = next(manager for manager in group.managers if manager is not leader)
        await away.kill()
        for number in range(60):
            await commit(group, b"%d" % number, away)
        await until(lambda: leader.raft._algorithm._state.journal.entries[0].idx > 20)
        await away.start()
        await wait_until_applied([away], b"59")
        await group.grow(1)
        await wait_until_applied(group.managers, b"59")
        assert all(manager.notebook.commands == leader.notebook.commands for manager in group.managers)
        assert {m.node_id for m in group.managers[-1].raft.members()} == {manager.id for manager in group.managers}
        for manager in group.managers:
            await manager.kill()
        await asyncio.gather(*(manager.start() for manager in group.managers))
        await commit(group, b"end")
        await wait_until_applied(group.managers, b"end")
        assert all(manager.notebook.commands == leader.notebook.commands for manager in group.managers)


async def test_snapshot_interval_can_be_changed_at_runtime(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1, replace(STEADY, snapshot_entries=10_000, keep_entries=2)) as group:
        (manager,) = group.managers
        snapshot = manager.folder / SNAPSHOT
        for number in range(30):
            await manager.propose(b"%d" % number)
        assert not snapshot.exists()
        manager.raft.set_snapshots(20)
        await until(snapshot.exists)


async def test_next_snapshot_waits_for_a_log_that_is_larger_than_the_state(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1, STEADY) as group:
        (manager,) = group.managers
        snapshot = manager.folder / SNAPSHOT

        async def grow() -> None:
            for _ in range(10):
                await manager.propose(os.urandom(MIN_GROWTH // 8))

        await grow()
        await until(snapshot.exists)
        first = snapshot.stat().st_size
        await grow()
        await grow()
        assert snapshot.stat().st_size == first


async def test_older_snapshots_are_kept_until_the_data_key_changes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1, replace(STEADY, keep_entries=2)) as group:
        (manager,) = group.managers

        def older() -> list[str]:
            return sorted(path.name for path in manager.folder.glob(f"{SNAPSHOT}-*"))

        async def take_snapshot() -> None:
            before = (manager.folder / SNAPSHOT).stat().st_ino if (manager.folder / SNAPSHOT).exists() else 0
            while not (manager.folder / SNAPSHOT).exists() or (manager.folder / SNAPSHOT).stat().st_ino == before:
                await commit(group, b"more")

        manager.raft.set_snapshots(20, older=2)
        for _ in range(4):
            await take_snapshot()
        await until(lambda: len(older()) == 2)
        first, second = older()
        assert (manager.folder / first).stat().st_mode & 0o777 == 0o600
        await take_snapshot()
        await until(lambda: older()[0] == second)
        await manager.kill()
        await manager.start()
        assert len(older()) == 2
        manager.raft.set_snapshots(20, older=1)
        await take_snapshot()
        assert len(older()) == 1
        await manager.raft.rotate_key()
        await until(lambda: not older())


async def test_heartbeats_continue_while_a_snapshot_is_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    arrived, go_on = threading.Event(), threading.Event()
    finish = SnapshotWriter.finish

    def stuck(writer: SnapshotWriter) -> None:
        arrived.set()
        go_on.wait(30)
        finish(writer)

    async with cluster(tmp_path, 3, SMALL) as group:
        leader = await group.leader()
        away = next(manager for manager in group.managers if manager is not leader)
        await away.kill()
        for number in range(60):
            await commit(group, b"%d" % number, away)
        await until(lambda: leader.raft._algorithm._state.journal.entries[0].idx > 20)
        monkeypatch.setattr("raft.transport.snapshots.SnapshotWriter.finish", stuck)
        await away.start()
        await until(arrived.is_set)
        leader.shorten_response_timeout()
        before = leader.raft._algorithm.guard.answered(away.id)
        await until(lambda: leader.raft._algorithm.guard.answered(away.id) > before + SECOND)
        assert away.leadership.leader_id == leader.id
        assert all(member.reachable for member in leader.raft.members())
        assert b"59" not in away.notebook.commands
        go_on.set()
        await wait_until_applied([away], b"59")


async def test_repeated_request_is_applied_once(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        first = await group.leader()
        index = await first.raft.propose(b"once", b"request")
        assert await first.raft.propose(b"once", b"request") == index
        await first.raft.transfer_leadership()
        second = await group.leader(first)
        assert await second.raft.propose(b"once", b"request") == index
        await commit(group, b"end")
        await wait_until_applied(group.managers, b"end")
        assert all(manager.notebook.commands == [b"once", b"end"] for manager in group.managers)


async def test_error_of_a_follower_has_the_leaders_address(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await until(lambda: follower.leadership.leader_id == leader.id)
        with pytest.raises(NotLeader, match=f"ask {leader.addr}"):
            await follower.propose(b"here")


async def test_reads_on_all_managers_are_linearizable(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        followers = [manager for manager in group.managers if manager is not leader]
        await until(lambda: all(follower.leadership.leader_id == leader.id for follower in followers))
        for number in range(20):
            command = b"%d" % number
            await leader.propose(command)
            for follower in followers:
                await follower.raft.read_barrier()
                assert follower.notebook.commands[-1] == command
        await asyncio.gather(*(follower.raft.read_barrier() for follower in followers for _ in range(50)))


async def test_read_without_a_quorum_reports_how_many_managers_can_be_reached(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3, HASTY) as group:
        leader = await group.leader()
        survivor, *others = sorted(group.managers, key=lambda manager: manager is leader)
        await asyncio.gather(*(manager.kill() for manager in others))
        with pytest.raises(Unavailable):
            await survivor.raft.read_barrier()
        await until(lambda: not survivor.leadership.leader_id)
        with pytest.raises(NoQuorum, match="1 of 3 managers can be reached and 2 are needed"):
            await survivor.raft.read_barrier()
