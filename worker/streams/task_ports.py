"""Connects managers to TCP ports of this node's tasks."""

import asyncio
import socket
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from core.errors import FailedPrecondition, NotFound, Unavailable
from core.transport.duplex import run_together
from core.transport.streams import MAX_DATA, Stream
from proto.streams_pb2 import PortConnection, StreamFrame
from worker.executor import Controller
from worker.listeners import addresses_for, listeners_of
from worker.network.namespace import call_inside

_LOOPBACK = "127.0.0.1"
_CONNECT_SECONDS = 5.0
_RESET = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which `close` resets the connection."""
_MAX_NAMED = 10
"""The maximum number of ports in an error message."""

FindController = Callable[[str], Awaitable[Controller | None]]
"""Returns the controller of a task of this node, or None if there is no such task."""


async def connect_port(find: FindController, request: PortConnection, stream: Stream) -> None:
    """Connect `stream` to a port of a task, from inside the container's network. So ports on 127.0.0.1 work too.

    Raises NotFound if the task has no running container, and FailedPrecondition if nothing listens on the port.
    Raises Unavailable if the task resets the connection.
    """
    controller = await find(request.task_id)
    container = controller.observed.container if controller is not None else None
    if container is None or not container.pid:
        raise NotFound("the task has ended")
    sock = await asyncio.to_thread(_connect, container.pid, request.port)
    reader, writer = await asyncio.open_connection(sock=sock)
    has_ended = False
    try:
        await stream.send(StreamFrame(data=b""))
        await run_together(_to_manager(reader, stream), _from_manager(stream, writer))
        has_ended = True
    except OSError as error:
        raise Unavailable(f"the task has reset the connection: {error}") from None
    finally:
        if has_ended:
            writer.close()
        else:
            with suppress(OSError):  # the task has reset the connection
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            writer.transport.abort()


async def _to_manager(reader: asyncio.StreamReader, stream: Stream) -> None:
    while data := await reader.read(MAX_DATA):
        await stream.send_data(data)
    await stream.send(StreamFrame(data=b""))


async def _from_manager(stream: Stream, writer: asyncio.StreamWriter) -> None:
    async for frame in stream:
        writer.write(frame.data)
        await writer.drain()
    writer.write_eof()


def _connect(pid: int, port: int) -> socket.socket:
    """Connect to `port` in the network of the process `pid`."""
    if (sock := _try(pid, _LOOPBACK, port)) is not None:
        return sock
    found = listeners_of(pid) or []
    for address in addresses_for(port, found):
        if (sock := _try(pid, address, port)) is not None:
            return sock
    ports = sorted({item.port for item in found})
    named = ", ".join(map(str, ports[:_MAX_NAMED])) + (", ..." if len(ports) > _MAX_NAMED else "")
    raise FailedPrecondition(
        f"nothing in the task listens on port {port}: " + (f"it listens on {named}" if ports else "it has no TCP port")
    )


def _try(pid: int, address: str, port: int) -> socket.socket | None:
    try:
        return call_inside(pid, partial(socket.create_connection, (address, port), _CONNECT_SECONDS))
    except OSError:
        return None
