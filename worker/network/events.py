"""Reports changes of the host's network links and of their addresses and routes."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from core.linux.netlink import ROUTE, Subscription

_LINK_GROUP, _IPV6_ADDRESS_GROUP = 0x1, 0x100
"""The netlink groups RTMGRP_LINK and RTMGRP_IPV6_IFADDR."""
_ROUTING_GROUPS = _LINK_GROUP | _IPV6_ADDRESS_GROUP | 0x10 | 0x40 | 0x80 | 0x400 | 1 << 18
"""Also those for IPv4's addresses, routes and rules, and for IPv6's routes and rules."""


@contextmanager
def on_routing_change(callback: Callable[[], None]) -> Iterator[None]:
    """Call `callback` at the first change of a link, an address, a route or a routing rule during the block.

    The events are not read, because a router can have thousands in a second. Raises OSError.
    """
    loop = asyncio.get_running_loop()
    with closing(Subscription(ROUTE, _ROUTING_GROUPS)) as events:

        def report() -> None:
            loop.remove_reader(events.socket)
            callback()

        loop.add_reader(events.socket, report)
        try:
            yield
        finally:
            loop.remove_reader(events.socket)


class LinkEvents:
    """Waits for links and IPv6 addresses that are added, changed or removed. Must be created on the event loop."""

    def __init__(self) -> None:
        self._events = Subscription(ROUTE, _LINK_GROUP | _IPV6_ADDRESS_GROUP)
        self._changed = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._events.socket, self._read)

    async def wait(self) -> None:
        """Return after the next change, or at once if there was one since the last call."""
        await self._changed.wait()
        self._changed.clear()

    def close(self) -> None:
        self._loop.remove_reader(self._events.socket)
        self._events.close()

    def _read(self) -> None:
        self._changed.set()
        for _ in self._events.messages():
            pass
