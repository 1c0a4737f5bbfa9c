"""Connections that `take_over` has taken from another protocol object."""

import asyncio
import socket

from core.transport.hijack import take_over
from tests.support.waiting import eventually


async def test_received_data_can_be_read_after_the_connection_is_reset() -> None:
    """A program may print its result and exit without reading all of its input."""
    own, other = socket.socketpair()
    transport, former = await asyncio.get_running_loop().create_connection(asyncio.Protocol, sock=own)
    reader, writer = take_over(transport, former)
    writer.write(b"input")
    other.sendall(b"result")
    other.close()
    await eventually("the reset is noticed", writer.is_closing)
    assert await reader.read() == b"result"
