"""Real streams between a FakeNode's API and nodes in the same process. They are connected over TLS."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import grpc

from core.ids import new_id
from core.model import Role
from identity.access import AccessInterceptor
from identity.channels import SERVER_OPTIONS
from manager.streams.node_streams import Streams
from proto.streams_pb2 import StreamInvitation
from proto.streams_pb2_grpc import add_StreamsServicer_to_server
from tests.support.data.certificates import Issuer
from tests.support.fakes.fake_node import FakeNode
from worker.streams import Serve, StreamServer


@asynccontextmanager
async def streams_to(manager: FakeNode, node_id: str, kinds: Mapping[str, Serve]) -> AsyncIterator[StreamServer]:
    """Let this node serve the manager's streams. An invitation to any other node fails the test."""
    issuer = Issuer()
    server = StreamServer(issuer.credentials(node_id).channel, kinds)

    async def invite(invited_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        assert invited_id == node_id
        server.accept(StreamInvitation(id=stream_id, ticket=ticket, addr=address))

    streams = Streams(manager.cluster.store, invite, "")
    manager.streams = lambda: streams
    listener = grpc.aio.server(interceptors=[AccessInterceptor(lambda *_: None)], options=list(SERVER_OPTIONS))
    add_StreamsServicer_to_server(streams, listener)
    port = listener.add_secure_port("127.0.0.1:0", issuer.credentials(new_id(), Role.MANAGER).server_credentials())
    address = f"127.0.0.1:{port}"
    await listener.start()
    try:
        yield server
    finally:
        await server.close()
        await listener.stop(0)
