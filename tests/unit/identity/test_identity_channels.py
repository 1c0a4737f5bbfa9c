"""The options of the managers' gRPC server."""

import asyncio

import grpc
import pytest

from identity.channels import CHANNEL_OPTIONS, SERVER_OPTIONS
from tests.support.ports import free_port

CALLS = 3_500
"""Without the server's options, gRPC cancels many of these calls."""


@pytest.mark.slow
async def test_thousands_of_calls_can_wait_for_a_busy_manager():
    async def respond(request, context):
        return request

    handler = grpc.method_handlers_generic_handler("test", {"Call": grpc.unary_unary_rpc_method_handler(respond)})
    server = grpc.aio.server(options=SERVER_OPTIONS)
    server.add_generic_rpc_handlers([handler])
    address = f"127.0.0.1:{free_port()}"
    server.add_insecure_port(address)
    await server.start()
    async with grpc.aio.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
        call = channel.unary_unary("/test/Call")
        assert await call(b"first") == b"first"
        responses = await asyncio.gather(*(call(b"more") for _ in range(CALLS)), return_exceptions=True)
    await server.stop(None)
    assert responses == [b"more"] * CALLS
