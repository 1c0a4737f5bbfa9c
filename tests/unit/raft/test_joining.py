"""Tests interrupted joins: the joining member crashes, the leader crashes, or the quorum is lost."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from raft import wipe
from raft.messages import Append, Message
from raft.storage.snapshot import FILE
from raft.transport.link import Link
from tests.support.raft.managers import SMALL, Cluster, Manager, Notebook, cluster, commit, until, wait_until_applied

pytestmark = pytest.mark.slow


class Gate:
    """A TCP relay that forwards only its first connection until `opened` is set.

    The leader first connects to a joining member to check its address, and then to send the log. Without the log, the
    member stays a learner.
    """

    def __init__(self, target: str) -> None:
        self.opened = asyncio.Event()
        self._host, _, port = target.rpartition(":")
        self._port = int(port)
        self._connections = 0

    async def start(self) -> str:
        server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        return f"127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections += 1
        if self._connections > 1:
            await self.opened.wait()
        with suppress(OSError):
            target = await asyncio.open_connection(self._host, self._port)
            await asyncio.gather(_copy(reader, target[1]), _copy(target[0], writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
    writer.close()


@asynccontextmanager
async def learner(group: Cluster, leader: Manager) -> AsyncIterator[tuple[Manager, Gate, asyncio.Task[object]]]:
    """Yield a joining member, its gate, and the task of the join. The member stays a learner until the gate opens."""
    joiner = Manager(group.authority, group.folder, group.timing)
    await joiner.start()
    group.managers.append(joiner)
    gate = Gate(joiner.addr)
    joiner.raft.own = replace(joiner.raft.own, addr=await gate.start())
    joining = asyncio.create_task(joiner.raft.join(leader.addr))
    try:
        await until(lambda: joiner.id in leader.raft._view.committed.learners)
        yield joiner, gate, joining
    finally:
        joining.cancel()
        await asyncio.gather(joining, return_exceptions=True)


def voters(manager: Manager) -> set[str]:
    return {member.node_id for member in manager.raft.members() if not member.learner}


async def test_learner_that_crashes_can_join_after_its_restart(tmp_path: Path) -> None:
    async with cluster(tmp_path, 2) as group:
        await commit(group, b"before")
        leader = await group.leader()
        async with learner(group, leader) as (joiner, _, _):
            await joiner.kill()
            assert len(voters(leader)) == 2
            await commit(group, b"without it", joiner)
        await joiner.start()
        await joiner.raft.join(leader.addr)
        assert len(voters(leader)) == 3
        await wait_until_applied([joiner], b"without it")
        assert len(leader.raft.members()) == 3


async def test_learner_without_its_log_cannot_join_until_the_learner_is_removed(tmp_path: Path) -> None:
    async with cluster(tmp_path, 2) as group:
        leader = await group.leader()
        async with learner(group, leader) as (joiner, _, _):
            await joiner.kill()
        wipe(joiner.folder)
        await joiner.start()
        with pytest.raises(FailedPrecondition, match="has lost its log; demote it, then promote it again"):
            await joiner.raft.join(leader.addr)
        await leader.raft.remove_member(joiner.id)
        await joiner.raft.join(leader.addr)
        await commit(group, b"all in")
        await wait_until_applied(group.managers, b"all in")


async def test_crashed_learner_can_be_removed(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        leader = await group.leader()
        async with learner(group, leader) as (joiner, _, _):
            await joiner.kill()
        await leader.raft.remove_member(joiner.id)
        assert [member.node_id for member in leader.raft.members()] == [leader.id]
        await commit(group, b"alone", joiner)


async def test_join_succeeds_although_the_leader_crashes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        await commit(group, b"before")
        leader = await group.leader()
        async with learner(group, leader) as (joiner, gate, joining):
            await leader.kill()
            gate.opened.set()
            await joining
            assert joiner.id in voters(joiner)
            await commit(group, b"after", leader)
            await wait_until_applied([joiner], b"after")


async def test_join_is_repeated_after_an_unknown_outcome(tmp_path: Path) -> None:
    """The outcome is unknown because the leader loses its quorum before the new member is committed."""
    async with cluster(tmp_path, 2) as group:
        leader = await group.leader()
        follower = next(manager for manager in group.managers if manager is not leader)
        await follower.kill()
        leader.shorten_response_timeout()
        joiner = Manager(group.authority, group.folder, group.timing)
        await joiner.start()
        group.managers.append(joiner)
        joining = asyncio.create_task(joiner.raft.join(leader.addr))
        await until(lambda: joiner.id in leader.raft.configuration.learners)
        await until(lambda: not leader.raft.has_quorum)
        await follower.start()
        await joining
        assert voters(leader) == {manager.id for manager in group.managers}


async def test_join_waits_while_the_new_member_reads_the_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = Notebook.thaw

    def slow(notebook: Notebook, index: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        def slowly() -> Iterator[bytes]:
            for chunk in chunks:
                time.sleep(0.05)
                yield chunk

        return read(notebook, index, slowly())

    async with cluster(tmp_path, 1, SMALL) as group:
        for number in range(60):
            await commit(group, b"%d" % number)
        await until((group.managers[0].folder / FILE).exists)
        await until(lambda: group.managers[0].raft._algorithm._state.journal.entries[0].idx > 40)
        monkeypatch.setattr(Notebook, "thaw", slow)
        group.timing = replace(SMALL, request=SECOND // 10)
        await group.grow(1)
        assert b"59" in group.managers[1].notebook.commands
        assert str(group.managers[1].raft.snapshot_progress).startswith("joining the managers: read ")


async def test_joining_member_receives_few_entries_twice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[int] = []
    real_send = Link.send

    def send(link: Link, message: Message) -> None:
        if isinstance(message, Append):
            sent.extend(entry.idx for entry in message.entries)
        real_send(link, message)

    monkeypatch.setattr(Link, "send", send)
    async with cluster(tmp_path, 1) as group:
        for _ in range(100):
            await group.managers[0].propose(b"x" * 100_000)
        await group.grow(1)
        assert len(group.managers[1].notebook.commands) >= 100
    assert len(sent) < 1.5 * len(set(sent))
