"""Asks the relays of silent nodes whether they run, which shows that only the node's daemon is silent."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from core.changes import Changes
from core.errors import Unavailable
from core.model import Node
from core.transport.relay_port import relay_responds
from manager.rules.last_servers import may_extend_grace
from manager.rules.nodes import is_silent
from manager.state.replicator import Replicator
from manager.state.store import Transaction, View

PERIOD = 2.0
"""Seconds between two rounds."""
_MISSES = 3
"""A relay no longer counts as responding after this many failed probes in a row."""


class RelayProbes:
    """Maintains `NodeStatus.relay_responds` for the nodes whose grace period depends on it. Run it on the leader."""

    def __init__(
        self, store: View, replicator: Replicator, probe: Callable[[str, str], Awaitable[bool]] = relay_responds
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._probe = probe
        self._misses: Counter[str] = Counter()

    async def run(self, changes: Changes) -> None:
        """Run until cancelled. `changes` are those of the store."""
        await changes.repeat(self.probe_all, PERIOD)

    async def probe_all(self) -> bool:
        """Probe the nodes that need it, and return whether there are any."""
        nodes = [node for node in self._store.nodes() if may_extend_grace(self._store, node)]
        self._misses = Counter({node.id: self._misses[node.id] for node in nodes})
        await asyncio.gather(*map(self._check, nodes))
        return bool(nodes)

    async def _check(self, node: Node) -> None:
        responds = await self._probe(node.id, node.status.addr)
        self._misses[node.id] = 0 if responds else self._misses[node.id] + 1
        is_certain = responds or self._misses[node.id] >= _MISSES
        if is_certain and responds != node.status.relay_responds:
            with suppress(Unavailable):  # the next round tries again
                await self._replicator.update(partial(_record, node_id=node.id, responds=responds))


def _record(tx: Transaction, node_id: str, responds: bool) -> None:
    node = tx.node(node_id)
    if node is not None and is_silent(node):
        tx.change(node, status=replace(node.status, relay_responds=responds))
