"""Calls that a member refuses, and errors that stop a member.

docs/internals/raft.md describes the defects S7 and S11. The incarnation number identifies a member's log. A member
whose log was lost gets a new number.
"""

import asyncio
import errno
import os
from pathlib import Path

import grpc
import pytest

from core.errors import InvalidArgument, ResourceExhausted, ShuttingDown, UnknownOutcome
from core.ids import new_id
from core.model import Role
from identity.credentials import Credentials
from identity.model import MANAGER_NAME, PemBundle
from proto import raft_pb2 as pb
from proto.raft_pb2_grpc import RaftStub
from raft import MAX_COMMAND, codec
from raft.storage.errors import StorageFailed
from tests.support.raft.managers import Authority, Manager, cluster, commit, until
from tests.support.refusals import refusal
from tests.support.waiting import TIMEOUT


async def exchange(credentials: Credentials, manager: Manager, *messages: pb.RaftMessage) -> grpc.aio.AioRpcError:
    async with credentials.channel(manager.addr, MANAGER_NAME) as channel:

        async def call() -> None:
            async for _ in RaftStub(channel).Exchange(iter(messages), timeout=TIMEOUT):
                pass

        return await refusal(call)


async def install(credentials: Credentials, manager: Manager, *parts: pb.RaftSnapshotPart) -> grpc.aio.AioRpcError:
    async with credentials.channel(manager.addr, MANAGER_NAME) as channel:
        return await refusal(lambda: RaftStub(channel).Install(iter(parts), timeout=TIMEOUT))


def hello(to: Manager, incarnation: int = 1) -> pb.RaftMessage:
    expected = to.raft.own.incarnation
    return pb.RaftMessage(hello=pb.RaftMessage.Hello(incarnation=incarnation, expected=expected, addr="10.0.0.9:2377"))


async def test_S11_only_managers_of_this_cluster_may_connect(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        worker = group.authority.credentials(new_id(), Role.WORKER)
        refused = await exchange(worker, manager, hello(manager))
        assert refused.code() == grpc.StatusCode.PERMISSION_DENIED
        assert refused.details() == "only managers of this cluster may access its log"
        stranger = Authority().credentials(new_id())
        assert (await exchange(stranger, manager, hello(manager))).code() == grpc.StatusCode.UNAVAILABLE


async def test_workers_cannot_make_any_call(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        worker = group.authority.credentials(new_id(), Role.WORKER)
        async with worker.channel(manager.addr, MANAGER_NAME) as channel:
            stub = RaftStub(channel)
            for call in (
                lambda: stub.Join(pb.RaftJoinRequest(addr="10.0.0.9:2377", incarnation=1)),
                lambda: stub.Probe(pb.RaftProbeRequest()),
                lambda: stub.Install(iter([pb.RaftSnapshotPart()])),
            ):
                assert (await refusal(call)).code() == grpc.StatusCode.PERMISSION_DENIED


async def test_stream_with_a_wrong_incarnation_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 2) as group:
        one, two = group.managers
        wrong = hello(one, two.raft.own.incarnation)
        wrong.hello.expected += 1
        refused = await exchange(two.credentials, one, wrong)
        assert "has lost its earlier log and is a new member now" in (refused.details() or "")
        refused = await exchange(two.credentials, one, hello(one, incarnation=5))
        assert "has lost its earlier log; demote and promote it again" in (refused.details() or "")


async def test_S11_snapshot_with_a_wrong_incarnation_is_refused(tmp_path: Path) -> None:
    """The incarnation of an unknown sender is not checked.

    The sender may be a leader that joined after this member's latest log entry.
    """
    async with cluster(tmp_path, 2) as group:
        one, two = group.managers
        state = pb.RaftSnapshotState(entry=pb.RaftEntry(index=99, term=99))
        parts = [pb.RaftSnapshotPart(term=99, state=state), pb.RaftSnapshotPart(term=99, end=0)]
        ours = hello(one, two.raft.own.incarnation).hello
        meant_for_another = pb.RaftMessage.Hello(incarnation=ours.incarnation, expected=ours.expected + 1)
        refused = await install(two.credentials, one, pb.RaftSnapshotPart(hello=meant_for_another), *parts)
        assert refused.code() == grpc.StatusCode.FAILED_PRECONDITION
        assert "has lost its earlier log and is a new member now" in (refused.details() or "")
        of_another = pb.RaftSnapshotPart(hello=hello(one, incarnation=5).hello)
        refused = await install(two.credentials, one, of_another, *parts)
        assert refused.code() == grpc.StatusCode.FAILED_PRECONDITION
        assert "has lost its earlier log; demote and promote it again" in (refused.details() or "")
        refused = await install(two.credentials, one, *parts)
        assert refused.details() == "the first message of a stream must be a Hello"
        unknown = group.authority.credentials(new_id())
        refused = await install(unknown, one, of_another, parts[1])
        assert refused.details() == "a snapshot must begin with its state"
        await commit(group, b"still works")
        assert one.leadership.term < 99


async def test_snapshot_whose_sender_is_silent_does_not_block_the_next_snapshot(tmp_path: Path) -> None:
    """A sender without power closes no connection, and the server pings it only after a minute."""
    async with cluster(tmp_path, 2) as group:
        one, two = group.managers
        greeting = pb.RaftSnapshotPart(hello=hello(one, two.raft.own.incarnation).hello)
        greeting.hello.addr = two.addr  # another address would count as a clone
        state = pb.RaftSnapshotState(entry=pb.RaftEntry(index=99, term=99))
        async with two.credentials.channel(one.addr, MANAGER_NAME) as channel:
            silent = RaftStub(channel).Install(timeout=TIMEOUT)
            await silent.write(greeting)
            await silent.write(pb.RaftSnapshotPart(term=99, state=state, size=1))
            await until(lambda: one.raft.snapshot_progress.total > 0)
            refused = await install(two.credentials, one, greeting)
            assert refused.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
            assert "another snapshot" in (await refusal(lambda: silent)).details()
        refused = await install(two.credentials, one, greeting)
        assert refused.details() == "a snapshot must begin with its state"


async def test_S11_snapshot_of_a_removed_member_is_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        gone = next(manager for manager in group.managers if manager is not leader)
        greeting = hello(leader, gone.raft.own.incarnation).hello
        await leader.raft.remove_member(gone.id)
        refused = await install(gone.credentials, leader, pb.RaftSnapshotPart(hello=greeting))
        assert refused.code() == grpc.StatusCode.PERMISSION_DENIED
        assert refused.details() == f"node {gone.id} was removed from the managers of this cluster"


async def test_malformed_message_ends_the_stream_with_the_reason(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        other_manager = group.authority.credentials(new_id())
        first = pb.RaftMessage(stale_term=pb.RaftMessage.StaleTerm())
        refused = await exchange(other_manager, manager, first)
        assert (refused.code(), refused.details()) == (
            grpc.StatusCode.INVALID_ARGUMENT,
            "the first message of a stream must be a Hello",
        )
        pickled = pb.RaftMessage(term=9)
        pickled.append.entries.add(index=2, term=9, command=b"\x80\x04cos\nsystem\n")
        for bad in (pb.RaftMessage(), pickled):
            refused = await exchange(other_manager, manager, hello(manager), bad)
            assert refused.code() == grpc.StatusCode.INVALID_ARGUMENT
        await commit(group, b"still works")


async def test_votes_and_acknowledgements_of_non_members_are_ignored(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        stranger = group.authority.credentials(new_id())
        term = leader.leadership.term
        vote = pb.RaftMessage(term=term, vote_reply=pb.RaftMessage.VoteReply())
        ack = pb.RaftMessage(term=term, append_reply=pb.RaftMessage.AppendReply(next_index=3, success=True))
        async with stranger.channel(leader.addr, MANAGER_NAME) as channel:
            call = RaftStub(channel).Exchange()
            for message in (hello(leader), vote, ack):
                await call.write(message)
            await until(lambda: leader.raft._algorithm.guard.fired["S11"] == 2)
        assert leader.leadership.term == term


async def test_full_disk_stops_only_the_member_with_this_disk(tmp_path: Path) -> None:
    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        leader.raft._algorithm._state.journal._sync = full
        with pytest.raises(UnknownOutcome):
            await leader.propose(b"not written")
        reason = await leader.raft.ended()
        assert isinstance(reason, StorageFailed)
        assert "No space left on device" in reason.message
        assert not leader.leadership.is_leader
        with pytest.raises(StorageFailed):
            await leader.propose(b"nor this")
        await commit(group, b"elsewhere", leader)


async def test_S7_failure_to_apply_a_command_stops_the_member(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers

        def broken(index: int, request_id: bytes, command: bytes) -> None:
            raise RuntimeError("cannot apply")

        manager.notebook.apply = broken  # type: ignore[method-assign]
        with pytest.raises(UnknownOutcome):
            await manager.propose(b"bad")
        reason = await manager.raft.ended()
        assert reason is not None
        assert "cannot apply" in reason.message


async def test_invalid_commands_are_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        with pytest.raises(ResourceExhausted, match="exceeds the limit of 1048576"):
            await manager.propose(b"x" * (MAX_COMMAND + 1))
        await manager.propose(b"x" * MAX_COMMAND)
        for request_id in (b"", b"x" * 65):
            with pytest.raises(InvalidArgument, match="1 to 64 bytes"):
                await manager.raft.propose(b"x", request_id)


async def test_stopped_member_raises_shutting_down(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        await manager.stop()
        assert await manager.raft.ended() is None
        with pytest.raises(ShuttingDown):
            await manager.propose(b"late")


async def test_certificates_can_be_renewed_at_runtime(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        for manager in group.managers:
            manager.credentials.replace(PemBundle(*group.authority.issue(manager.id), group.authority.root))
            await commit(group, manager.id.encode())
        last = group.managers[-1].id.encode()
        await until(lambda: all(last in manager.notebook.commands for manager in group.managers))


async def test_watchers_are_called_when_the_leader_changes(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3) as group:
        leader = await group.leader()
        other = next(manager for manager in group.managers if manager is not leader)
        seen: list[tuple[str, bool]] = []
        unwatch = other.raft.watch_leadership(lambda now: seen.append((now.leader_id, now.is_leader)))
        await leader.raft.transfer_leadership()
        await until(lambda: bool(seen) and seen[-1][0] not in ("", leader.id))
        unwatch()
        assert all(is_leader == (leader_id == other.id) for leader_id, is_leader in seen if is_leader)


async def test_backlog_of_a_slow_member_is_limited(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1) as group:
        (manager,) = group.managers
        inbox = manager.raft._algorithm._inbox
        taking = inbox.take
        inbox.take = lambda wait: []  # type: ignore[method-assign]
        wire = pb.RaftMessage(term=1)
        wire.append.entries.add(index=1, term=1, command=codec.encode_proposal(b"id", bytes(1 << 20))[1:])
        sent = 0

        async def flood() -> None:
            nonlocal sent
            async with group.authority.credentials(new_id()).channel(manager.addr, MANAGER_NAME) as channel:
                call = RaftStub(channel).Exchange()
                await call.write(hello(manager))
                for sent in range(1, 151):  # noqa: B007 - the test reads `sent` meanwhile
                    await call.write(wire)
                await until(lambda: manager.raft._received > 150 << 20)

        flooding = asyncio.create_task(flood())
        await until(lambda: manager.raft._received > 32 << 20)
        await asyncio.sleep(0.3)
        assert manager.raft._received < 36 << 20
        assert sent < 150
        inbox.take = taking  # type: ignore[method-assign]
        await flooding
        await manager.propose(b"still works")
