"""Waits for changes of the host's network configuration that can damage the networks."""

import asyncio
import socket
import struct
from contextlib import ExitStack, closing, suppress

from core.linux.filter_events import FilterEvents
from core.linux.host_changes import HostChanges
from core.linux.iptables import legacy_sizes
from core.linux.netlink import ROUTE, Subscription, first_text
from core.model.network import DEVICE_PREFIX
from worker.network.plan import BRIDGE_PREFIX, ROUTE_PROTOCOL

CHECK_PERIOD = 60.0
"""Seconds between two comparisons of iptables' rules, because the poll of iptables-legacy can miss a change."""
POLL_PERIOD = 0.5
"""Seconds between two polls of iptables-legacy, which has no events. Other hosts are not polled."""

_GROUPS = 0x1 | 0x10 | 0x40 | 0x80 | 0x100 | 1 << 23 | 1 << 24
"""The netlink groups for links, for IPv4's addresses, routes and rules, IPv6's addresses, and the settings of both."""
_NEW_LINK, _DELETE_LINK, _DELETE_ADDRESS, _DELETE_ROUTE, _DELETE_RULE, _NEW_SETTING = 16, 17, 21, 25, 33, 80
_LINK, _ADDRESS, _ROUTE = struct.Struct("=8xI4x"), struct.Struct("=4xI"), struct.Struct("=4xBBB")
_SETTING = struct.Struct("=12xHH")
"""The header of the second attribute. The first one is the interface."""
_UP, _HIGH_TABLE, _LINK_SCOPE = 0x1, 252, 253
_SETTINGS = (2, 3)
"""NETCONFA_FORWARDING and NETCONFA_RP_FILTER."""
_ALL_SETTINGS_SIZE = 28
"""A longer message lists all settings of a new link."""


class HostEvents:
    """Must be created on the event loop. Raises OSError if the kernel refuses the subscriptions."""

    def __init__(self) -> None:
        with ExitStack() as stack:
            self._filter = stack.enter_context(closing(FilterEvents()))
            self._links = stack.enter_context(closing(Subscription(ROUTE, _GROUPS)))
            self._opened = stack.pop_all()
        self._loop = asyncio.get_running_loop()
        self._legacy = legacy_sizes()
        self._due = self._loop.time()

    async def wait(self) -> HostChanges:
        """Return the changes since the last call, as soon as there are any."""
        while (changes := self._read()) == HostChanges():
            readable = asyncio.Event()
            for events in (self._filter, self._links):
                self._loop.add_reader(events.socket, readable.set)
            try:
                with suppress(TimeoutError):
                    async with asyncio.timeout(POLL_PERIOD if self._legacy else self._due - self._loop.time()):
                        await readable.wait()
            finally:
                for events in (self._filter, self._links):
                    self._loop.remove_reader(events.socket)
        return changes

    def close(self) -> None:
        self._opened.close()

    def _read(self) -> HostChanges:
        tables = self._filter.changes()
        links = [event for event in self._links.messages() if _can_damage(event.kind, event.body)]
        is_incomplete, lost_links = self._filter.has_lost, self._links.has_lost
        self._filter.has_lost = self._links.has_lost = False
        before, self._legacy = self._legacy, legacy_sizes()
        is_foreign = any("pyswarm" not in change.table for change in tables)
        firewall = is_foreign or is_incomplete or before != self._legacy or self._loop.time() >= self._due
        if firewall:
            self._due = self._loop.time() + CHECK_PERIOD
        return HostChanges(tables, is_incomplete, firewall, bool(links) or lost_links)


def _can_damage(kind: int, body: bytes) -> bool:
    """Return whether the event can concern the networks. The start or end of a container does not."""
    if kind in (_NEW_LINK, _DELETE_LINK):
        is_up = kind == _NEW_LINK and _LINK.unpack_from(body)[0] & _UP
        return not is_up and first_text(body[_LINK.size :]).startswith((BRIDGE_PREFIX, DEVICE_PREFIX))
    if kind == _DELETE_ADDRESS:
        with suppress(OSError):  # the link is gone, too
            return socket.if_indextoname(*_ADDRESS.unpack_from(body)).startswith(BRIDGE_PREFIX)
    if kind == _DELETE_ROUTE:
        table, protocol, scope = _ROUTE.unpack_from(body)
        return bool(table == _HIGH_TABLE or protocol == int(ROUTE_PROTOCOL) or scope == _LINK_SCOPE)
    if kind == _NEW_SETTING:
        return _SETTING.size < len(body) <= _ALL_SETTINGS_SIZE and _SETTING.unpack_from(body)[1] in _SETTINGS
    return kind == _DELETE_RULE
