"""How a busy event loop receives gRPC's events."""

import asyncio
import time
from contextlib import asynccontextmanager

import grpc
import pytest
from structlog.testing import capture_logs

from core import event_loop
from core.event_loop import catch_up_with_grpc, run_on_event_loop

STREAMS = 1000


@asynccontextmanager
async def open_streams():
    """Yield streams to a server in this process, and the list of the messages that the server receives from now on."""
    received = []
    all_open = asyncio.Event()

    async def receive(requests, context):
        async for request in requests:
            received.append(request)
            if len(received) == STREAMS:
                all_open.set()
        return b""

    handler = grpc.method_handlers_generic_handler("test", {"Send": grpc.stream_unary_rpc_method_handler(receive)})
    server = grpc.aio.server(handlers=[handler])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            streams = [channel.stream_unary("/test/Send")() for _ in range(STREAMS)]
            for stream in streams:
                await stream.write(b"first")
            await all_open.wait()
            received.clear()
            yield streams, received
    finally:
        await server.stop(None)


def test_busy_loop_receives_many_messages_in_each_iteration():
    async def count_iterations():
        async with open_streams() as (streams, received):
            writing = asyncio.gather(*(stream.write(b"heartbeat") for stream in streams))
            iterations = 0
            while len(received) < STREAMS:
                time.sleep(0.02)  # noqa: ASYNC251, this is the loop's other work
                await asyncio.sleep(0)
                iterations += 1
            await writing
            return iterations

    assert run_on_event_loop(count_iterations()) < STREAMS / 2


def test_warning_is_logged_only_if_the_private_method_of_grpc_is_missing(monkeypatch):
    with capture_logs() as events:
        run_on_event_loop(asyncio.sleep(0))
        assert events == []
        monkeypatch.setattr(event_loop, "_GRPC_HANDLER", "PollerCompletionQueue._renamed")
        assert run_on_event_loop(asyncio.sleep(0, "result")) == "result"
    assert [(event["log_level"], event["version"]) for event in events] == [("warning", grpc.__version__)]


@pytest.mark.slow
async def test_catching_up_handles_the_messages_that_have_arrived():
    async with open_streams() as (streams, received):
        writing = asyncio.gather(*(stream.write(b"heartbeat") for stream in streams))
        await asyncio.sleep(0)
        time.sleep(2)  # noqa: ASYNC251, the messages arrive while the loop is blocked
        await catch_up_with_grpc()
        assert len(received) == STREAMS
        await writing
