"""Connections to managers for streams."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc

from core.transport.streams import KEPT_CONNECTIONS
from worker.link import OpenChannel

_IDLE_SECONDS = 30.0
_OPTIONS = (("grpc.keepalive_timeout_ms", 30_000),)
"""A broken stream can kill a user's command. So it outlasts a network outage of 20 s, and TCP's backoff after it."""


class Channels:
    """Gives each stream its own connection, so that no stream slows down another.

    A few unused connections to each manager are kept for a while, because opening a connection takes longer than
    most requests.
    """

    def __init__(self, open_channel: OpenChannel) -> None:
        self._open_channel = open_channel
        self._unused: dict[str, dict[grpc.aio.Channel, asyncio.TimerHandle]] = {}
        """By the managers' addresses, each with the timer that closes it."""
        self._closing: set[asyncio.Task[None]] = set()
        self._round = 0
        """The number of calls of `renew`."""

    @asynccontextmanager
    async def to(self, addr: str) -> AsyncIterator[grpc.aio.Channel]:
        """Yield a channel to the manager at `addr`. After an error, the channel is not used again."""
        unused = self._unused.setdefault(addr, {})
        if unused:
            channel, timer = unused.popitem()
            timer.cancel()
        else:
            channel = self._open_channel(addr, options=_OPTIONS)
        opened_in = self._round
        is_usable = False
        try:
            yield channel
            is_usable = self._round == opened_in and len(unused) < KEPT_CONNECTIONS
        finally:
            if is_usable:
                unused[channel] = asyncio.get_running_loop().call_later(_IDLE_SECONDS, self._drop, addr, channel)
            else:
                await channel.close()

    def renew(self) -> None:
        """Use new connections from now on, because the node's certificate has changed."""
        self._round += 1
        for addr, unused in self._unused.items():
            for channel in tuple(unused):
                self._drop(addr, channel)

    async def close(self) -> None:
        self.renew()
        await asyncio.gather(*self._closing)

    def _drop(self, addr: str, channel: grpc.aio.Channel) -> None:
        """Close an unused channel."""
        self._unused[addr].pop(channel).cancel()
        closing = asyncio.create_task(channel.close())
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)
