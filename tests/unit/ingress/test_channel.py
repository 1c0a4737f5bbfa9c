"""The daemon's connection to its relay."""

import asyncio
import socket

import pytest

from ingress.channel import Channel
from ingress.control import pack


async def test_call_that_is_cancelled_when_its_response_arrives_does_not_return():
    """Otherwise, the caller would continue, and the stopping daemon would wait for it forever."""
    own, relay = socket.socketpair()
    with relay:
        reader, writer = await asyncio.open_unix_connection(sock=own)
        channel = Channel(reader, writer, on_event=lambda _: call.cancel(), timeout_factor=1)
        call = asyncio.create_task(channel.call("names"))
        await asyncio.sleep(0)
        relay.sendall(pack({"answer": {}}) + pack({"event": "ports"}))
        with pytest.raises(asyncio.CancelledError):
            await call
        channel.close()
        await channel.closed
