"""The options for large clusters change how gRPC splits messages into TLS records."""

import grpc

from core.model import Role
from identity.channels import LARGE_CLUSTER_OPTIONS, SERVER_OPTIONS
from tests.support.certificates import Issuer

OPTIONS = dict(SERVER_OPTIONS) | dict(LARGE_CLUSTER_OPTIONS)


async def test_messages_that_exactly_fill_a_tls_record_arrive() -> None:
    async def answer(requests, context):
        async for request in requests:
            yield bytes(int(request))

    issuer = Issuer()
    server = grpc.aio.server(options=list(OPTIONS.items()))
    handlers = {"Zeros": grpc.stream_stream_rpc_method_handler(answer)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Test", handlers)])
    port = server.add_secure_port("127.0.0.1:0", issuer.credentials(role=Role.MANAGER).server_credentials())
    await server.start()
    frame_size = OPTIONS["grpc.tsi.max_frame_size"]
    try:
        async with issuer.credentials().channel(f"127.0.0.1:{port}") as channel:
            call = channel.stream_stream("/Test/Zeros")()
            # The repetitions vary the free space in gRPC's output buffer.
            for size in [size for size in range(frame_size - 160, frame_size - 90) for _ in range(5)]:
                await call.write(b"%d" % size)
                assert await call.read() == bytes(size)
    finally:
        await server.stop(0)
