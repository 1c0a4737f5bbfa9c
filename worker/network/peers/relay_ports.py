"""Finds the partners to whose relays this node cannot connect, although they respond to its probes."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

from core.model.network import NetworkPeer
from core.model.status import NodeReport, ReportCode
from core.ports import RELAY_PORT
from core.transport.relay_port import relay_responds

PERIOD = 5.0
"""Seconds between two rounds."""
_ROUNDS_AFTER_SUCCESS = 12
"""A relay that has responded is asked again after so many rounds."""
_MISSES = 3
"""A relay is reported after this many failed connections in a row."""


class RelayPortCheck:
    """`on_problems` is called when `problems` has changed."""

    def __init__(
        self,
        partners: Callable[[], Sequence[NetworkPeer]],
        on_problems: Callable[[], None],
        responds: Callable[[str, str], Awaitable[bool]] = relay_responds,
    ) -> None:
        self.problems: tuple[NodeReport, ...] = ()
        self._partners = partners
        self._on_problems = on_problems
        self._responds = responds
        self._misses: Counter[str] = Counter()
        self._pauses: Counter[str] = Counter()
        """The number of rounds in which each node is left out."""

    async def run(self) -> None:
        while True:
            await asyncio.sleep(PERIOD)
            await self.check_all()

    async def check_all(self) -> None:
        partners = self._partners()
        self._misses = Counter({peer.node_id: self._misses[peer.node_id] for peer in partners})
        self._pauses -= Counter(self._pauses.keys())
        await asyncio.gather(*(self._check(peer) for peer in partners if not self._pauses[peer.node_id]))
        closed = [peer for peer in partners if self._misses[peer.node_id] >= _MISSES]
        before, self.problems = self.problems, (_report(closed),) if closed else ()
        if self.problems != before:
            self._on_problems()

    async def _check(self, peer: NetworkPeer) -> None:
        if await self._responds(peer.node_id, peer.relay_addr):
            self._misses[peer.node_id] = 0
            self._pauses[peer.node_id] = _ROUNDS_AFTER_SUCCESS
        else:
            self._misses[peer.node_id] += 1


def _report(closed: Sequence[NetworkPeer]) -> NodeReport:
    names = ", ".join(sorted(peer.probed_host for peer in closed))
    message = f"this node cannot connect to TCP port {RELAY_PORT} of {names}"
    return NodeReport(ReportCode.RELAY_PORT, message, tuple(sorted(peer.node_id for peer in closed)))
