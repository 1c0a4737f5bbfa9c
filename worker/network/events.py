"""Reports changes of the host's network links and their IPv6 addresses."""

import asyncio

from core.linux.netlink import ROUTE, Subscription

_LINK_GROUP, _IPV6_ADDRESS_GROUP = 0x1, 0x100
"""The netlink groups RTMGRP_LINK and RTMGRP_IPV6_IFADDR."""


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
