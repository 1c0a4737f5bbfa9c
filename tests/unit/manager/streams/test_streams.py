"""Streams between a manager and a node, over TLS."""

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import grpc
import pytest

from core.codec import encode
from core.errors import InvalidArgument, NotFound, Unavailable
from core.model import Node, NodeDescription, NodeState, NodeStatus, Role
from core.transport.streams import KEPT_CONNECTIONS, MAX_DATA, Stream
from identity.access import AccessInterceptor
from identity.channels import SERVER_OPTIONS
from manager.state.store import Store
from manager.streams.node_streams import Streams
from proto.dispatcher_pb2 import Register
from proto.streams_pb2 import EngineCall, StreamFrame, StreamInvitation, StreamRequest, StreamTicket
from proto.streams_pb2_grpc import StreamsStub, add_StreamsServicer_to_server
from tests.support.data.certificates import Issuer
from tests.support.memory.leading import leading
from tests.support.refusals import refusal
from tests.support.waiting import eventually
from worker.streams import Serve, StreamServer

REQUEST = StreamRequest(engine_call=EngineCall(task_id="t"))


class World:
    """A manager and the node `w`. `invite` is called with each invitation to the node."""

    def __init__(self, serve: Serve, store: Store) -> None:
        self.issuer = Issuer()
        self.node = StreamServer(self.issuer.credentials("w").channel, {"engine_call": serve})
        self.invite: Callable[[StreamInvitation], Awaitable[None]] = self.accept
        self.streams = Streams(store, self._invite, "")
        self.root = b""
        self.access = AccessInterceptor(lambda *_: None, root=lambda: self.root)

    async def accept(self, invitation: StreamInvitation) -> None:
        self.node.accept(invitation)

    async def _invite(self, node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        await self.invite(StreamInvitation(id=stream_id, ticket=ticket, addr=self.streams._addr))


@asynccontextmanager
async def world(serve: Serve, store: Store | None = None) -> AsyncIterator[World]:
    made = World(serve, store or Store())
    server = grpc.aio.server(interceptors=[made.access], options=list(SERVER_OPTIONS))
    add_StreamsServicer_to_server(made.streams, server)
    port = server.add_secure_port("127.0.0.1:0", made.issuer.credentials("m", Role.MANAGER).server_credentials())
    made.streams._addr = f"127.0.0.1:{port}"
    await server.start()
    try:
        yield made
    finally:
        await made.node.close()
        await server.stop(0)


async def echo(request: EngineCall, stream: Stream) -> None:
    await stream.send_data(request.task_id.encode())
    async for frame in stream:
        await stream.send_data(frame.data)


async def test_node_answers_after_the_end_of_the_managers_data():
    async with world(echo) as made, made.streams.open("w", REQUEST) as stream:
        await stream.send_data(b"x" * (MAX_DATA + 1))
        await stream.end()
        assert [len(frame.data) async for frame in stream] == [1, MAX_DATA, 1]


async def test_frame_is_not_lost_if_its_receiver_is_cancelled():
    async def patient(request: Any, stream: Stream) -> None:
        receiving = asyncio.create_task(stream.receive())
        await asyncio.sleep(0)
        receiving.cancel()
        await asyncio.wait([receiving])
        await stream.send_data(b"ready")
        await stream.send(await stream.receive())

    async with world(patient) as made, made.streams.open("w", REQUEST) as stream:
        assert (await stream.receive()).data == b"ready"
        await stream.send_data(b"x")
        assert [frame.data async for frame in stream] == [b"x"]


async def test_manager_gets_the_error_of_the_node():
    async def fail(request: Any, stream: Stream) -> None:
        raise NotFound("no such container")

    async with world(fail) as made, made.streams.open("w", REQUEST) as stream:
        with pytest.raises(NotFound, match="no such container"):
            await stream.receive()


async def test_node_refuses_a_request_without_a_kind():
    async with world(echo) as made, made.streams.open("w", StreamRequest()) as stream:
        with pytest.raises(InvalidArgument, match="has no kind"):
            await stream.receive()


async def test_node_stops_its_work_when_the_manager_closes_the_stream():
    stopped = asyncio.Event()

    async def work(request: Any, stream: Stream) -> None:
        try:
            await stream.send_data(b"begun")  # the manager may close the stream before this returns
            await asyncio.get_running_loop().create_future()
        finally:
            stopped.set()

    async with world(work) as made:
        async with made.streams.open("w", REQUEST) as stream:
            await stream.receive()
        await stopped.wait()


async def test_manager_notices_that_a_new_root_has_ended_the_stream():
    async with world(echo) as made, made.streams.open("w", REQUEST) as stream:
        await stream.receive()
        made.root = Issuer().credentials("other").bundle.root
        made.access.end_outdated_streams()
        while made.streams._calls:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        for call in (stream.receive, stream.end):
            with pytest.raises(Unavailable, match="was lost"):
                await call()


async def test_manager_notices_that_the_node_has_stopped():
    begun = asyncio.Event()

    async def work(request: Any, stream: Stream) -> None:
        begun.set()
        await asyncio.get_running_loop().create_future()

    async with world(work) as made, made.streams.open("w", REQUEST) as stream:
        await begun.wait()
        await made.node.close()
        with pytest.raises(Unavailable, match="was lost"):
            await stream.receive()
        with pytest.raises(Unavailable, match="was lost"):
            await stream.send_data(b"x")


@pytest.mark.parametrize("wrong", ["node", "ticket", "id"])
async def test_manager_refuses_a_stream_without_a_valid_invitation(wrong: str):
    invited: asyncio.Future[StreamInvitation] = asyncio.get_running_loop().create_future()

    async def keep(invitation: StreamInvitation) -> None:
        invited.set_result(invitation)

    async with world(echo) as made:
        made.invite = keep
        opening = asyncio.create_task(_first_frame(made))
        invitation = await invited
        sent = StreamTicket(
            id="other" if wrong == "id" else invitation.id,
            ticket=b"other" if wrong == "ticket" else invitation.ticket,
        )
        assert await _refused(made, "other" if wrong == "node" else "w", sent)
        made.node.accept(invitation)  # the refused call has not used up the invitation
        assert (await opening).data == b"t"


async def test_invitation_is_valid_only_once():
    invitations: list[StreamInvitation] = []

    async def accept(invitation: StreamInvitation) -> None:
        invitations.append(invitation)
        made.node.accept(invitation)

    async with world(echo) as made:
        made.invite = accept
        async with made.streams.open("w", REQUEST) as stream:
            await stream.receive()
            assert await _refused(made, "w", StreamTicket(id=invitations[0].id, ticket=invitations[0].ticket))


async def test_invitation_that_is_lost_with_its_session_is_repeated():
    async def lose(invitation: StreamInvitation) -> None:
        made.invite = made.accept

    async with world(echo) as made:
        made.invite = lose
        assert (await _first_frame(made)).data == b"t"


@pytest.mark.parametrize("hangs", [False, True])
async def test_slow_node_can_open_its_stream_although_the_leader_is_lost_meanwhile(hangs: bool):
    async def without_leader(invitation: StreamInvitation) -> None:
        made.node.accept(invitation)  # stands for the first invitation, which the node follows only now
        if hangs:
            await asyncio.Event().wait()
        raise Unavailable("the cluster has no leader")

    async def delay(invitation: StreamInvitation) -> None:
        made.invite = without_leader

    async with world(echo) as made, asyncio.timeout(20):
        made.invite = delay
        assert (await _first_frame(made)).data == b"t"


async def test_node_that_gets_an_invitation_twice_serves_the_request_once():
    served = []

    async def serve(request: EngineCall, stream: Stream) -> None:
        served.append(request)
        await echo(request, stream)

    async def accept_twice(invitation: StreamInvitation) -> None:
        made.node.accept(invitation)
        made.node.accept(invitation)

    async with world(serve) as made:
        made.invite = accept_twice
        async with made.streams.open("w", REQUEST) as stream:
            await eventually("the second call is refused", lambda: len(made.node._open) == 1)
            await stream.end()
            assert [frame.data async for frame in stream] == [b"t"]
    assert len(served) == 1


async def _first_frame(made: World) -> StreamFrame:
    async with made.streams.open("w", REQUEST) as stream:
        return await stream.receive()


async def _refused(made: World, node_id: str, ticket: StreamTicket) -> bool:
    async def call() -> None:
        async with made.issuer.credentials(node_id).channel(made.streams._addr) as channel:
            stub: Any = StreamsStub(channel)
            opened = stub.Open()
            await opened.write(StreamFrame(ticket=ticket))
            await opened.read()

    return (await refusal(call)).code() is grpc.StatusCode.PERMISSION_DENIED


async def test_node_that_does_not_connect_in_time_is_unavailable():
    async def invite(node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        """The node gets the invitation, but cannot reach the manager."""

    with pytest.raises(Unavailable, match=r"not connected to this manager within 0.01 s: can it reach m:2377"):
        async with Streams(Store(), invite, "m:2377", open_seconds=0.01).open("w", REQUEST):
            pass


@pytest.mark.parametrize("reason", ["node host is down", "the node was removed from the cluster"])
async def test_waiting_reader_and_writer_get_an_error_when_the_node_is_down_or_removed(reason: str):
    async def hang(request: Any, stream: Stream) -> None:
        await asyncio.Event().wait()

    async def flood(stream: Stream) -> None:
        while True:
            await stream.send_data(bytes(MAX_DATA))

    async def set_state(node_id: str, state: NodeState) -> None:
        await leader.change(lambda tx: tx.update(replace(tx.node(node_id), status=NodeStatus(state))))

    node = Node(id="w", description=NodeDescription(hostname="host"))
    async with leading() as leader, world(hang, leader.store) as made:
        await leader.change(lambda tx: tx.create(node))
        async with made.streams.open("w", REQUEST) as stream:
            waiting = [asyncio.create_task(stream.receive()), asyncio.create_task(flood(stream))]
            await set_state("n1", NodeState.DOWN)
            await set_state("w", NodeState.READY)
            assert not (await asyncio.wait(waiting, timeout=0.2))[0]
            await (
                set_state("w", NodeState.DOWN) if "down" in reason else leader.change(lambda tx: tx.delete(Node, "w"))
            )
            for call in (*waiting, stream.end()):
                with pytest.raises(Unavailable, match=f"was lost: {reason}"):
                    await asyncio.wait_for(call, 30)


async def test_leader_invites_connected_nodes_whose_version_has_streams():
    invitation = StreamInvitation(id="s", ticket=b"t", addr="m:2377")
    async with leading() as leader, leader.silent_agent("n1") as agent:
        described = encode(NodeDescription(hostname="host"))
        await agent.send(register=Register(description=described))
        await agent.welcomed()
        with pytest.raises(Unavailable, match="n2 is not connected"):
            leader.dispatcher.invite("n2", invitation)
        leader.dispatcher.invite("n1", invitation)
        assert await agent.next("invitation") == invitation


async def test_concurrent_streams_use_the_connections_of_earlier_ones():
    async with world(echo) as made:
        connect = Mock(wraps=made.issuer.credentials("w").channel)
        made.node = StreamServer(connect, {"engine_call": echo})
        for _ in range(3):
            async with AsyncExitStack() as streams:
                for _ in range(KEPT_CONNECTIONS):
                    stream = await streams.enter_async_context(made.streams.open("w", REQUEST))
                    await stream.receive()
            await eventually("the streams have ended", lambda: not made.node._open)
        assert connect.call_count == KEPT_CONNECTIONS


async def test_failed_stream_is_freed_without_a_garbage_collection():
    """Otherwise its call would keep a socket open."""

    async def read() -> None:
        raise grpc.RpcError

    gc.disable()
    try:
        stream = Stream(Mock(read=read))
        with suppress(Unavailable):
            await stream.receive()
        reference = weakref.ref(stream)
        del stream
        await asyncio.sleep(0)
        assert reference() is None
    finally:
        gc.enable()
