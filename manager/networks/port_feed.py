"""Tells the sessions of all nodes that published ports have changed."""

import asyncio
from collections.abc import Mapping
from typing import Protocol

from manager.networks.ingress_state import IngressTable, NodePorts


class Session(Protocol):
    @property
    def ports(self) -> NodePorts: ...

    def send_ports(self) -> None: ...


_BYTES_PER_SECOND = 100 << 20
"""The maximum average rate of sending."""
_TIME_PER_SESSION = 0.0005
"""The pause after a broadcast, in seconds per session. Even a small message and its acknowledgement need some
of the leader's CPU time."""


class IngressBroadcast:
    """Sends the changes to all sessions. Then it pauses, so that frequent changes do not block the event loop."""

    def __init__(self, table: IngressTable, sessions: Mapping[str, Session]) -> None:
        self._table = table
        self._sessions = sessions
        self._changed = asyncio.Event()

    def changed(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        sent = self._table.version
        while True:
            await self._changed.wait()
            self._changed.clear()
            change = self._table.message_since(sent, None, host_addresses=True).ByteSize()
            sent = self._table.version
            size = 0
            for session in self._sessions.values():
                session.send_ports()
                size += change if session.ports.accepts_changes else self._table.whole_message(False).ByteSize()
            await asyncio.sleep(len(self._sessions) * _TIME_PER_SESSION + size / _BYTES_PER_SECOND)
