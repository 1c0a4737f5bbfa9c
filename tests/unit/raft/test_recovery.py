"""Tests the recovery of a lost cluster from one member's log, or from a copy of the state.

The id RFT_05 refers to docs/internals/swarm-behaviour.md.
"""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, PermissionDenied, UnknownOutcome
from raft import MAX_COMMAND, Timing, codec, create_from_copy, force_new_cluster
from raft.storage import state
from raft.storage.frame import MAX_FRAME
from tests.support.raft.managers import (
    SMALL,
    STEADY,
    Cluster,
    Manager,
    Notebook,
    cluster,
    commit,
    until,
    wait_until_applied,
)

pytestmark = pytest.mark.slow
LAST = b"remove the other members"


def force(manager: Manager, notebook: Notebook | None = None) -> None:
    """Force a new cluster from the log of a stopped manager."""
    machine = notebook or Notebook()
    force_new_cluster(manager.folder, manager.addr, manager.credentials.identity, machine, lambda: [LAST])


async def kill_all(group: Cluster) -> None:
    for manager in group.managers:
        await manager.kill()


@pytest.mark.parametrize("timing", [STEADY, SMALL], ids=["log", "snapshot and log"])
async def test_RFT_05_forced_cluster_has_one_member_and_all_data(tmp_path: Path, timing: Timing) -> None:
    async with cluster(tmp_path, 3, timing) as group:
        for number in range(50):
            await commit(group, b"%d" % number)
        await wait_until_applied(group.managers, b"49")
        await kill_all(group)
        survivor = group.managers[1]
        seen = Notebook()
        force(survivor, seen)
        expected = [b"%d" % number for number in range(50)]
        assert seen.commands == expected
        await survivor.start()
        await until(lambda: survivor.leadership.is_leader)
        assert [member.node_id for member in survivor.raft.members()] == [survivor.id]
        assert survivor.notebook.commands == [*expected, LAST]
        await survivor.propose(b"after")
        await survivor.kill()
        await survivor.start()
        await until(lambda: survivor.leadership.is_leader)
        assert survivor.notebook.commands == [*expected, LAST, b"after"]


async def test_RFT_05_old_members_cannot_connect_to_the_forced_cluster(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        await commit(group, b"before")
        await wait_until_applied(group.managers, b"before")
        await kill_all(group)
        survivor, *old = group.managers
        force(survivor)
        await survivor.start()
        await until(lambda: survivor.leadership.is_leader)
        for manager in old:
            await manager.start()
        await commit(group, b"in the old cluster", survivor)
        await survivor.propose(b"in the new cluster")
        await until(lambda: not any(m.reachable for m in old[0].raft.members() if m.node_id == survivor.id))
        assert b"in the old cluster" not in survivor.notebook.commands
        assert all(b"in the new cluster" not in manager.notebook.commands for manager in old)
        with pytest.raises(PermissionDenied, match="cannot come back with its old state"):
            await old[0].raft.join(survivor.addr)
        assert len(survivor.raft.members()) == 1


async def test_RFT_05_new_managers_join_the_forced_cluster(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3, SMALL) as group:
        for number in range(30):
            await commit(group, b"%d" % number)
        await wait_until_applied(group.managers, b"29")
        await kill_all(group)
        survivor = group.managers[2]
        force(survivor)
        await survivor.start()
        await until(lambda: survivor.leadership.is_leader)
        group.managers = [survivor]
        await group.grow(2)
        await commit(group, b"after")
        await wait_until_applied(group.managers, b"after")
        assert all(manager.notebook.commands == survivor.notebook.commands for manager in group.managers)


async def test_forced_cluster_keeps_uncommitted_entries(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        for manager in group.managers:
            if manager is not leader:
                await manager.kill()
        leader.shorten_response_timeout()
        with pytest.raises(UnknownOutcome, match="may still be made"):
            await leader.propose(b"in doubt")
        await leader.kill()
        force(leader)
        await leader.start()
        await until(lambda: leader.leadership.is_leader)
        assert leader.notebook.commands == [b"in doubt", LAST]


async def test_crash_during_the_recovery_leaves_the_log_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(tmp_path, 3) as group:
        await commit(group, b"before")
        await kill_all(group)
        survivor = group.managers[0]

        def crash(*_: object) -> None:
            raise KeyboardInterrupt

        with monkeypatch.context() as patched:
            patched.setattr(os, "replace", crash)
            with pytest.raises(KeyboardInterrupt):
                force(survivor)
        for manager in group.managers:
            await manager.start()
        await commit(group, b"after")
        await wait_until_applied(group.managers, b"after")
        assert len(survivor.raft.members()) == 3


async def test_member_starts_with_a_new_address_after_a_repeated_recovery(tmp_path: Path) -> None:
    async with cluster(tmp_path, 2) as group:
        await commit(group, b"before")
        await wait_until_applied(group.managers, b"before")
        await kill_all(group)
        survivor = group.managers[0]
        force(survivor)
        force(survivor)
        await survivor.start(keep_addr=False)
        await until(lambda: survivor.leadership.is_leader)
        await until(lambda: [member.addr for member in survivor.raft.members()] == [survivor.addr])
        assert survivor.notebook.commands == [b"before", LAST, LAST]


async def test_recovery_can_append_more_than_one_frame(tmp_path: Path) -> None:
    changes = [b"%d" % number + b"x" * (MAX_COMMAND - 2) for number in range(MAX_FRAME // MAX_COMMAND + 2)]
    async with cluster(tmp_path, 1) as group:
        (survivor,) = group.managers
        await survivor.propose(b"before")
        await survivor.kill()
        identity = survivor.credentials.identity
        force_new_cluster(survivor.folder, survivor.addr, identity, Notebook(), lambda: changes)
        held = state.load(survivor.folder, identity.cluster_id, identity.node_id)
        held.journal.close()
        assert [codec.decode_command(entry.command)[1] for entry in held.journal.entries][-len(changes) :] == changes


async def test_recovery_with_a_too_large_change_leaves_the_log_unchanged(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (survivor,) = group.managers
        await survivor.propose(b"before")
        await survivor.kill()
        identity = survivor.credentials.identity
        too_large = b"x" * (2 * MAX_COMMAND)
        with pytest.raises(FailedPrecondition, match=r"too large.*was not changed; restore a backup"):
            force_new_cluster(survivor.folder, survivor.addr, identity, Notebook(), lambda: [b"fits", too_large])
        await survivor.start()
        await until(lambda: survivor.leadership.is_leader)
        assert survivor.notebook.commands == [b"before"]


async def test_log_of_a_member_that_was_never_a_voter_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        joiner = Manager(group.authority, tmp_path, STEADY)
        await joiner.start()
        await joiner.stop()
        with pytest.raises(
            FailedPrecondition, match=r"still joining.*run the command on another manager, or restore a backup"
        ):
            force(joiner)


async def test_cluster_from_a_copy_continues_at_the_index_of_the_copy(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (old,) = group.managers
        for number in range(20):
            index = await old.propose(b"%d" % number)
        chunks = list(old.notebook.freeze()())
        new = Manager(group.authority, tmp_path, STEADY)
        create_from_copy(new.folder, "127.0.0.1:1", new.credentials.identity, index, chunks)
        try:
            await new.start()
            await until(lambda: new.leadership.is_leader)
            assert new.notebook.commands == old.notebook.commands
            assert await new.propose(b"after") > index
            await new.kill()
            await new.start()
            await until(lambda: new.leadership.is_leader)
            assert new.notebook.commands == [*old.notebook.commands, b"after"]
            await until(lambda: [(m.node_id, m.addr) for m in new.raft.members()] == [(new.id, new.addr)])
        finally:
            await new.kill()


async def test_incomplete_copy_leaves_no_log(tmp_path: Path) -> None:
    def broken() -> Iterator[bytes]:
        yield b"[]"
        raise ValueError("damaged")

    async with cluster(tmp_path, 1) as group:
        new = Manager(group.authority, tmp_path, STEADY)
        with pytest.raises(ValueError, match="damaged"):
            create_from_copy(new.folder, "127.0.0.1:1", new.credentials.identity, 9, broken())
        assert not new.folder.exists()
        create_from_copy(new.folder, "127.0.0.1:1", new.credentials.identity, 9, [])
        with pytest.raises(FailedPrecondition, match="move it away"):
            create_from_copy(new.folder, "127.0.0.1:1", new.credentials.identity, 9, [])
