"""The daemon's event loop, which receives gRPC's events in batches.

A thread of gRPC queues its events, such as received messages, and writes one byte for each event to a socket. gRPC
reads only one of these bytes in each iteration of the event loop. The socket is full after about 280 bytes. Then the
thread blocks, and the loop receives only one event in each iteration. A leader whose iterations take 10 ms would read
100 heartbeats in a second, although it has the time for thousands.
"""

import socket
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Any

import grpc
import uvloop

from core.logs import logger

log = logger("core.event_loop")

_GRPC_HANDLER = "PollerCompletionQueue._handle_events"
_MOST_BYTES = 4096


class EventLoop(uvloop.Loop):
    """Empties gRPC's socket in each iteration. With a version of gRPC that has no such socket, this has no effect."""

    def add_reader(self, fd: Any, callback: Callable[..., Any], *args: Any) -> None:  # type: ignore[override]
        if isinstance(callback, partial) and getattr(callback.func, "__qualname__", "") == _GRPC_HANDLER:
            callback = partial(_handle_grpc_events, fd, callback)
        super().add_reader(fd, callback, *args)


def run_on_event_loop[T](main: Coroutine[Any, Any, T]) -> T:
    """Run `main` on a new EventLoop, and return its result."""
    if not _has_grpc_handler():
        log.warning(
            "this version of grpcio is not supported, and a busy leader will be slow; install the version in "
            "requirements.lock",
            version=grpc.__version__,
            missing=_GRPC_HANDLER,
        )
    return uvloop.run(main, loop_factory=EventLoop)


async def catch_up_with_grpc() -> None:
    """Wait until the event loop has handled the events that are in gRPC's queue now, such as received messages."""
    # This call fails at once, and its failure goes to the end of the queue.
    async with grpc.aio.insecure_channel("unix:/dev/null") as channel:
        with suppress(grpc.aio.AioRpcError):
            call: Any = channel.unary_unary("/")
            await call(b"", timeout=0)


def _has_grpc_handler() -> bool:
    """Return whether gRPC still has the private method that `EventLoop` recognizes by its name."""
    try:
        return bool(attrgetter(f"_cython.cygrpc.{_GRPC_HANDLER}.__qualname__")(grpc) == _GRPC_HANDLER)
    except AttributeError:
        return False


def _handle_grpc_events(signals: socket.socket, handle: Callable[[], None]) -> None:
    """Read all bytes but the last. Then call gRPC's handler, which reads one byte and processes all queued events."""
    with suppress(BlockingIOError):  # the loop of another thread has read the bytes
        waiting = len(signals.recv(_MOST_BYTES, socket.MSG_PEEK))
        if waiting > 1:
            signals.recv(waiting - 1)
    handle()
