"""Connections that `take_over` has taken from another protocol object."""

import asyncio
import socket

import pytest
import uvloop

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


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_data_in_the_kernel_can_be_read_after_a_failed_write(run) -> None:
    async def exchange() -> bytes:
        own, other = socket.socketpair()
        reader, writer = take_over(*await asyncio.get_running_loop().create_connection(asyncio.Protocol, sock=own))
        writer.transport.pause_reading()  # as for a slow reader
        other.sendall(bytes(100_000))
        other.close()
        writer.write(b"input")
        return await reader.read()

    assert len(run(exchange())) == 100_000


async def test_other_side_notices_the_close() -> None:
    own, other = socket.socketpair()
    with other:
        _, writer = take_over(*await asyncio.get_running_loop().create_connection(asyncio.Protocol, sock=own))
        writer.close()
        await writer.wait_closed()
        assert other.recv(1, socket.MSG_DONTWAIT) == b""
