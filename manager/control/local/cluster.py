"""The calls for the cluster's settings, keys and tokens."""

from core.model import (
    Cluster,
    ClusterSpec,
    TokenChange,
)
from manager.control.api import NO_ROTATIONS
from manager.control.local.base import ControlBase
from manager.teams import users
from manager.transactions import cluster as clusters
from manager.transactions.cluster import Rotations
from manager.validation import (
    validate_cluster_spec,
)


class ClusterCalls(ControlBase):
    async def get_cluster(self) -> Cluster:
        await self._read_barrier()
        return clusters.without_keys(clusters.read_cluster(self._store))

    async def get_unlock_key(self) -> bytes:
        await self._read_barrier()
        return clusters.read_cluster(self._store).unlock_key

    async def update_cluster(self, version: int, spec: ClusterSpec, rotations: Rotations = NO_ROTATIONS) -> Cluster:
        validate_cluster_spec(spec)
        now = self._clock.now()
        await self._replicator.update(lambda tx: clusters.update_cluster(tx, version, spec, rotations, now))
        return clusters.without_keys(clusters.read_cluster(self._store))

    async def change_tokens(self, change: TokenChange) -> None:
        now = self._clock.now()
        await self._replicator.update(lambda tx: users.change_tokens(tx, change, now))
