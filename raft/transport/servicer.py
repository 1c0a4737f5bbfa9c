"""The gRPC service for the other Raft members. Certificates identify the callers."""

import asyncio
from collections.abc import AsyncIterator
from typing import NoReturn, Protocol

import grpc
from google.protobuf.message import DecodeError
from google.protobuf.message import Message as Wire

from core.errors import FailedPrecondition, InvalidArgument, PermissionDenied, PyswarmError, Unavailable
from core.model import Role
from core.transport.rpc import abort
from identity.access import Context, peer_identity
from proto import raft_pb2 as pb
from proto import raft_pb2_grpc
from raft import codec
from raft.formats import Formats, check_new_member
from raft.membership import Configuration, Peer
from raft.messages import Message
from raft.transport.link import REMOVED_KEY

_MAX_REPLIES = 1024


class Host(Protocol):
    """The member that this service belongs to. All methods run on the event loop."""

    own: Peer
    cluster_id: str
    formats: Formats

    @property
    def configuration(self) -> Configuration: ...
    @property
    def removed_members(self) -> frozenset[int]:
        """The incarnations (random ids of the logs) of removed members."""
        ...

    def check_running(self) -> None:
        """Raise the error that stopped the member, if any."""
        ...

    async def received(self, sender: str, message: Message, size: int) -> None:
        """Handle a message of `size` bytes, and wait until the next message may be read."""
        ...

    def reaches(self, node_id: str) -> bool:
        """Return whether this member's own stream to that member is open."""
        ...

    def seen_at(self, sender: str, addr: str) -> None:
        """Handle the connection of a member that states `addr` as its address."""
        ...

    async def add_member(self, node_id: str, addr: str, incarnation: int) -> None: ...
    async def install(self, sender: str, parts: AsyncIterator[pb.RaftSnapshotPart]) -> pb.RaftSnapshotInstalled: ...


class _Stream:
    """A member's open stream, with the responses to send."""

    def __init__(self, hello: pb.RaftMessage.Hello) -> None:
        self.incarnation = hello.incarnation
        self.addr = hello.addr
        self.replies: asyncio.Queue[Message | PyswarmError | None] = asyncio.Queue(_MAX_REPLIES)

    def put(self, reply: Message | PyswarmError | None) -> None:
        if self.replies.full():
            while not self.replies.empty():
                self.replies.get_nowait()
            reply = None  # the member does not read the responses, so end its stream
        self.replies.put_nowait(reply)


class Servicer(raft_pb2_grpc.RaftServicer):
    def __init__(self, host: Host) -> None:
        self._host = host
        self._streams: dict[str, _Stream] = {}

    def reply(self, receiver: str, message: Message) -> None:
        """Send a response, unless the member's stream is closed."""
        stream = self._streams.get(receiver)
        if stream is not None:
            stream.put(message)

    def refuse_removed(self) -> None:
        for node_id, stream in self._streams.items():
            if stream.incarnation in self._host.removed_members:
                stream.put(_removed(node_id))

    def close(self) -> None:
        for stream in self._streams.values():
            stream.put(None)

    # -- the calls

    async def Exchange(
        self, requests: AsyncIterator[pb.RaftMessage], context: Context
    ) -> AsyncIterator[pb.RaftMessage]:
        try:
            sender = self._caller(context)
            requests = _readable(requests)
            hello = await self._read_hello(sender, requests)
            await context.send_initial_metadata(())
            async for reply in self._answers(sender, hello, requests):
                yield codec.encode_message(reply)
        except PyswarmError as error:
            await self._abort(context, error)

    async def Install(self, requests: AsyncIterator[pb.RaftSnapshotPart], context: Context) -> pb.RaftSnapshotInstalled:
        try:
            sender = self._caller(context)
            requests = _readable(requests)
            await self._read_hello(sender, requests)
            return await self._host.install(sender, requests)
        except PyswarmError as error:
            await self._abort(context, error)

    async def Join(self, request: pb.RaftJoinRequest, context: Context) -> pb.RaftJoinResponse:
        try:
            caller = self._caller(context)
            codec.check_addr(request.addr)
            self._check_no_clone(caller, request.addr)
            if caller not in self._host.configuration.peers:
                check_new_member(caller, request)
            await self._host.add_member(caller, request.addr, request.incarnation)
            peers = self._host.configuration.peers.values()
            return pb.RaftJoinResponse(members=[codec.encode_peer(peer) for peer in peers])
        except PyswarmError as error:
            await self._abort(context, error)

    async def Probe(self, request: pb.RaftProbeRequest, context: Context) -> pb.RaftProbeResponse:
        try:
            self._caller(context)
            if (request.node_id, request.incarnation) != (self._host.own.node_id, self._host.own.incarnation):
                raise FailedPrecondition(f"another manager, {self._host.own.node_id}, serves this address")
            return pb.RaftProbeResponse()
        except PyswarmError as error:
            await self._abort(context, error)

    # -- access

    def _caller(self, context: Context) -> str:
        self._host.check_running()
        identity = peer_identity(context)
        if identity.role != Role.MANAGER or identity.cluster_id != self._host.cluster_id:
            raise PermissionDenied("only managers of this cluster may access its log")
        return identity.node_id

    async def _read_hello(
        self, sender: str, requests: AsyncIterator[pb.RaftMessage | pb.RaftSnapshotPart]
    ) -> pb.RaftMessage.Hello:
        first = await anext(requests, None)
        if first is None or first.WhichOneof("body") != "hello":
            raise InvalidArgument("the first message of a stream must be a Hello")
        self._check_hello(sender, first.hello)
        return first.hello

    def _check_hello(self, sender: str, hello: pb.RaftMessage.Hello) -> None:
        """Raise an error if the sender was removed, or if the sender or this member has lost its earlier log.

        An unknown sender is accepted, because its addition may not have reached this member's log yet.
        """
        own, configuration = self._host.own, self._host.configuration
        if hello.expected != own.incarnation:
            raise FailedPrecondition(f"manager {own.node_id} has lost its earlier log and is a new member now")
        if hello.incarnation in self._host.removed_members:
            raise _removed(sender)
        known = configuration.peers.get(sender)
        if known is not None and known.incarnation != hello.incarnation:
            raise FailedPrecondition(f"manager {sender} has lost its earlier log; demote and promote it again")
        codec.check_addr(hello.addr)
        self._check_no_clone(sender, hello.addr)
        self._host.formats.record(sender, hello)
        if known is not None:
            self._host.seen_at(sender, hello.addr)

    def _check_no_clone(self, sender: str, addr: str) -> None:
        """Raise Unavailable if the member still runs at another address. Two copies of a log could vote twice.

        Both directions must be open. A member that has moved can leave its own stream half open, and one with several
        addresses still answers at the old one.
        """
        stream = self._streams.get(sender)
        runs_elsewhere = stream is not None and stream.addr != addr and self._host.reaches(sender)
        copies_this_member = sender == self._host.own.node_id and addr != self._host.own.addr
        if runs_elsewhere or copies_this_member:
            raise Unavailable(f"manager {sender} still runs at another address than {addr}")

    async def _abort(self, context: Context, error: PyswarmError) -> NoReturn:
        if isinstance(error, _Removed):
            code, metadata = grpc.StatusCode.PERMISSION_DENIED, ((REMOVED_KEY, "1"),)
            await context.abort(code, error.message, trailing_metadata=metadata)
        await abort(context, error)

    # -- streams

    async def _answers(
        self, sender: str, hello: pb.RaftMessage.Hello, requests: AsyncIterator[pb.RaftMessage]
    ) -> AsyncIterator[Message]:
        stream = _Stream(hello)
        previous = self._streams.get(sender)
        if previous is not None:
            previous.put(None)
        self._streams[sender] = stream
        reader = asyncio.create_task(self._read(sender, requests, stream))
        try:
            while (reply := await stream.replies.get()) is not None:
                if isinstance(reply, PyswarmError):
                    raise reply
                yield reply
        finally:
            reader.cancel()
            if self._streams.get(sender) is stream:
                del self._streams[sender]

    async def _read(self, sender: str, requests: AsyncIterator[pb.RaftMessage], stream: _Stream) -> None:
        try:
            async for wire in requests:
                await self._host.received(sender, codec.decode_message(wire), wire.ByteSize())
            stream.put(None)
        except PyswarmError as error:
            stream.put(error)


async def _readable[M: Wire](messages: AsyncIterator[M]) -> AsyncIterator[M]:
    """Raises InvalidArgument if a message cannot be decoded."""
    try:
        async for message in messages:
            yield message
    except DecodeError:
        raise InvalidArgument("a message cannot be read; is another version of pyswarm running?") from None


class _Removed(PermissionDenied):
    pass


def _removed(node_id: str) -> _Removed:
    return _Removed(f"node {node_id} was removed from the managers of this cluster")
