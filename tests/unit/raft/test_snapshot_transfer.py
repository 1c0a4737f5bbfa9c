"""Tests the transfer of snapshots between members. S9 is a defect of pysyncobj (see docs/internals/raft.md)."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from core.ids import new_id
from proto import raft_pb2 as pb
from raft.storage.header import Owner
from raft.storage.seal import DataKey
from raft.storage.snapshot import SnapshotWriter
from raft.transport.snapshots import receive_snapshot
from tests.support.raft.managers import SMALL, Manager, cluster, commit, until, wait_until_applied


async def test_S9_next_snapshot_is_sent_instead_of_a_damaged_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with cluster(tmp_path, 1, SMALL) as group:
        (manager,) = group.managers
        path = manager.folder / "snapshot"
        for number in range(30):
            await commit(group, b"%d" % number)
        await until(path.exists)
        data = bytearray(path.read_bytes())
        data[-200] ^= 1
        path.write_bytes(data)
        joining = Manager(group.authority, tmp_path, SMALL)
        await joining.start()
        group.managers.append(joining)
        joined = asyncio.create_task(joining.raft.join(manager.addr))
        logged = ""

        def failure_logged() -> bool:
            nonlocal logged
            logged += "".join(capsys.readouterr())
            return "a snapshot cannot be sent" in logged

        await until(failure_logged)
        assert f"{path}: the snapshot is damaged" in logged
        assert not joined.done()
        for number in range(30, 60):
            await commit(group, b"%d" % number, joining)
        await joined
        await wait_until_applied([joining], b"59")
        assert joining.notebook.commands == manager.notebook.commands


@pytest.mark.parametrize("step", ["__init__", "write", "finish"])
async def test_cancelled_transfer_leaves_no_file_and_no_descriptor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    """The call is cancelled while a thread writes the file."""
    reached, go_on, done = threading.Event(), threading.Event(), threading.Event()
    real = getattr(SnapshotWriter, step)

    def slowly(writer: SnapshotWriter, *args: object) -> None:
        reached.set()
        go_on.wait(10)
        try:
            real(writer, *args)
        finally:
            done.set()

    async def parts() -> AsyncIterator[pb.RaftSnapshotPart]:
        yield pb.RaftSnapshotPart(term=1, state=pb.RaftSnapshotState(entry=pb.RaftEntry(index=9, term=1)))
        yield pb.RaftSnapshotPart(chunk=b"x")
        yield pb.RaftSnapshotPart(end=1)

    monkeypatch.setattr(SnapshotWriter, step, slowly)
    path = tmp_path / "snapshot.1"
    owner = Owner(new_id(), new_id(), 1)
    receiving = asyncio.create_task(receive_snapshot(parts(), path, owner, DataKey(bytes(32))))
    await until(reached.is_set)
    receiving.cancel()
    with pytest.raises(asyncio.CancelledError):
        await receiving
    go_on.set()
    await until(done.is_set)
    await until(lambda: str(path) not in opened() and not path.exists())


def opened() -> set[str]:
    """Return the open files of this process, including deleted ones."""
    found: set[str] = set()
    for descriptor in Path("/proc/self/fd").iterdir():
        try:
            found.add(os.readlink(descriptor).removesuffix(" (deleted)"))
        except FileNotFoundError:  # the descriptor with which the folder was listed
            continue
    return found
