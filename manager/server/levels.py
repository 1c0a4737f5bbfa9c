"""Raises the cluster's feature level (core.levels) once all managers support a higher level."""

import asyncio
from dataclasses import replace

from core.errors import PyswarmError
from core.ids import new_id
from core.levels import LEVEL, LEVEL_NETWORKS
from core.logs import logger
from manager.rules.ingress_network import create_ingress_network
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction
from manager.state.store.level import level_of
from raft import RaftNode

_INTERVAL = 1.0
"""Seconds between two checks of the managers' levels."""

log = logger("manager.levels")


def raise_level(tx: Transaction, level: int) -> None:
    """Give the cluster this level, and the objects that come with it."""
    assert tx.cluster is not None
    present = level_of(tx)
    tx.update(replace(tx.cluster, level=level))
    if present < LEVEL_NETWORKS <= level:
        create_ingress_network(tx, new_id())


class LevelKeeper:
    """Runs only on the leader.

    The cluster's level never decreases. Managers that support only a lower level cannot join or lead.
    """

    def __init__(self, store: Store, replicator: Replicator, raft: RaftNode) -> None:
        self._store = store
        self._replicator = replicator
        self._raft = raft

    async def run(self) -> None:
        """Run until the cluster has the level of this software."""
        while self._store.cluster is None or level_of(self._store) < LEVEL:
            if self._can_rise():
                try:
                    await self._replicator.update(self._raise)
                except PyswarmError as error:
                    log.info("the cluster's feature level is not raised yet", reason=error.message)
            await asyncio.sleep(_INTERVAL)

    def _can_rise(self) -> bool:
        return self._store.cluster is not None and self._raft.levels.lowest > level_of(self._store)

    def _raise(self, tx: Transaction) -> None:
        """Raise the cluster's level to the highest level that all managers support."""
        level = min(LEVEL, self._raft.levels.lowest)
        if level > level_of(tx):
            self._raft.levels.required = level  # from now on, no manager with a lower level can join
            raise_level(tx, level)
            log.info("all managers support a higher feature level; raising the cluster's level", feature_level=level)
