"""Sends random bytes to Raft's gRPC handlers, from a member and from a manager that is no member.

docs/internals/raft.md describes the defects S9 and S11.
"""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import grpc
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from core.ids import new_id
from identity.channels import MAX_CALL_SIZE
from identity.credentials import Credentials
from identity.model import MANAGER_NAME
from proto import raft_pb2 as pb
from tests.property.wire import messages
from tests.support.raft.managers import HASTY, Cluster, cluster, commit
from tests.support.refusals import FORGOTTEN
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Do not use the `random` module")]
"""Members use `random` for election timeouts, which causes this warning of Hypothesis."""

SERVICE = "/pyswarm.v1.Raft/"
UNLIMITED = [("grpc.max_send_message_length", -1)]
UNREADABLE = grpc.StatusCode.UNKNOWN
"""gRPC's status for an invalid message. The call does not reach the handler."""
CLEAN = {
    None,
    grpc.StatusCode.OK,
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    grpc.StatusCode.UNAVAILABLE,
}
CONTRADICTION = pb.RaftMessage(term=9, append=pb.RaftMessage.Append(prev_index=2, prev_term=7)).SerializeToString()
"""A message from a leader whose log contradicts a committed entry."""


def wire(kind: type[Any]) -> st.SearchStrategy[bytes]:
    sound = messages(kind).map(lambda message: bytes(message.SerializeToString()))
    return sound | st.binary(max_size=300) | st.tuples(sound, st.binary(max_size=8)).map(b"".join)


class Target:
    """Tests call `manager` with the credentials of `other` or of a manager that is no member."""

    def __init__(self, group: Cluster) -> None:
        self.group = group
        self.manager, self.other = group.managers
        self.stranger = group.authority.credentials(new_id())

    def hello(self, member: bool, kind: type[pb.RaftMessage | pb.RaftSnapshotPart] = pb.RaftMessage) -> bytes:
        incarnation = self.other.raft.own.incarnation if member else 1
        expected = self.manager.raft.own.incarnation
        addr = self.other.addr if member else "127.0.0.1:1"
        said = pb.RaftMessage.Hello(incarnation=incarnation, expected=expected, addr=addr)
        return bytes(kind(hello=said).SerializeToString())

    def credentials(self, member: bool) -> Credentials:
        return self.other.credentials if member else self.stranger

    async def call(self, method: str, requests: list[bytes], member: bool) -> grpc.StatusCode | None:
        """Return the call's status.

        gRPC can lose the status if the call ends while the client is still sending. Then return None.

        A member stops if a request contradicts a committed entry. Then start it again, and repeat the call.
        """
        response = await self._call(method, requests, member)
        if self.manager.raft._ended.done():
            reason = await self.manager.raft.ended()
            assert reason is not None
            assert "the leader's log differs at the committed entry" in reason.message
            await self.manager.kill()
            await self.manager.start()
            response = await self._call(method, requests, member)
        return response

    async def _call(self, method: str, requests: list[bytes], member: bool) -> grpc.StatusCode | None:
        async with self.credentials(member).channel(self.manager.addr, MANAGER_NAME, UNLIMITED) as channel:
            make = channel.stream_stream if method in ("Exchange", "Install") else channel.unary_unary
            multi: Callable[..., Any] = make(SERVICE + method)  # type: ignore[operator]
            streaming = method in ("Exchange", "Install")
            call = multi(iter(requests) if streaming else requests[0], timeout=TIMEOUT)
            try:
                if streaming:
                    async for _ in call:
                        pass
                else:
                    await call
            except grpc.aio.AioRpcError as error:
                return None if error.details() == FORGOTTEN else error.code()
            return grpc.StatusCode.OK

    async def check_responses(self) -> None:
        probe = pb.RaftProbeRequest(node_id=self.manager.id, incarnation=self.manager.raft.own.incarnation)
        assert await self.call("Probe", [probe.SerializeToString()], True) == grpc.StatusCode.OK


@pytest.fixture(scope="module")
def loop() -> Iterator[asyncio.AbstractEventLoop]:
    loop = asyncio.new_event_loop()
    yield loop
    loop.close()


@pytest.fixture(scope="module")
def target(loop: asyncio.AbstractEventLoop, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    context = cluster(tmp_path_factory.mktemp("members"), 2, replace(HASTY, snapshot_entries=20, keep_entries=2))
    group = loop.run_until_complete(context.__aenter__())
    yield Target(group)
    loop.run_until_complete(context.__aexit__(None, None, None))


@settings(max_examples=150)
@example(True, True, [CONTRADICTION])
@given(st.booleans(), st.booleans(), st.lists(wire(pb.RaftMessage), max_size=5))
def test_S11_member_survives_random_bytes_on_a_stream(
    loop: asyncio.AbstractEventLoop, target: Target, member: bool, greets: bool, sent: list[bytes]
) -> None:
    requests = [target.hello(member), *sent] if greets else sent
    assert loop.run_until_complete(target.call("Exchange", requests, member)) in CLEAN
    loop.run_until_complete(target.check_responses())


@settings(max_examples=100)
@given(st.booleans(), st.booleans(), st.lists(wire(pb.RaftSnapshotPart), max_size=4))
def test_S9_member_survives_random_bytes_as_a_snapshot(
    loop: asyncio.AbstractEventLoop, target: Target, member: bool, greets: bool, sent: list[bytes]
) -> None:
    requests = [target.hello(member, pb.RaftSnapshotPart), *sent] if greets else sent
    assert loop.run_until_complete(target.call("Install", requests, member)) in CLEAN
    loop.run_until_complete(target.check_responses())


@settings(max_examples=60)
@given(st.booleans(), st.sampled_from([("Join", pb.RaftJoinRequest), ("Probe", pb.RaftProbeRequest)]), st.data())
def test_S11_member_survives_random_bytes_in_a_unary_call(
    loop: asyncio.AbstractEventLoop, target: Target, member: bool, called: tuple[str, type[Any]], data: st.DataObject
) -> None:
    method, kind = called
    request = data.draw(wire(kind))
    assert loop.run_until_complete(target.call(method, [request], member)) in {*CLEAN, UNREADABLE}
    loop.run_until_complete(target.check_responses())


@pytest.mark.parametrize("member", [True, False])
@pytest.mark.parametrize("method", ["Exchange", "Install", "Join"])
def test_S11_too_large_message_is_refused_without_being_read(
    loop: asyncio.AbstractEventLoop, target: Target, method: str, member: bool
) -> None:
    large = pb.RaftMessage(append=pb.RaftMessage.Append(entries=[pb.RaftEntry(command=bytes(MAX_CALL_SIZE + 1))]))
    ended = None
    while ended is None:
        ended = loop.run_until_complete(target.call(method, [large.SerializeToString()], member))
    assert ended == grpc.StatusCode.RESOURCE_EXHAUSTED
    loop.run_until_complete(target.check_responses())


def test_cluster_accepts_writes_before_and_after_a_restart(loop: asyncio.AbstractEventLoop, target: Target) -> None:
    """This must stay the last test, because it checks the cluster after all other tests."""

    async def write() -> None:
        await commit(target.group, b"still well")
        await target.manager.kill()
        await target.manager.start()
        await commit(target.group, b"also after a start")

    loop.run_until_complete(write())
