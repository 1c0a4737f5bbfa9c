"""Decides which of two parts of a former cluster goes on. `manager.server.epochs` lets the parts meet."""

from collections.abc import Iterable
from dataclasses import replace

from core.epochs import Epoch
from core.model import Cluster
from core.model.cluster import FormerManager

_MOST_FORMER_MANAGERS = 32


def with_former_managers(cluster: Cluster, removed: Iterable[FormerManager]) -> Cluster:
    by_id = {manager.id: manager for manager in (*cluster.former_managers, *removed)}
    return replace(cluster, former_managers=tuple(by_id.values())[-_MOST_FORMER_MANAGERS:])


def with_new_epoch(cluster: Cluster, founder: str, lost: Iterable[FormerManager], now: int) -> Cluster:
    """Return the cluster after a recovery on the node `founder`, which has replaced the managers `lost`."""
    number = max(now, cluster.epoch + 1)
    cluster = with_former_managers(cluster, (replace(manager, epoch=number) for manager in lost))
    return replace(cluster, epoch=number, founder=founder)


def must_yield(cluster: Cluster, epoch: Epoch, informant: str) -> bool:
    """Return whether the cluster must stop, because the manager with the id `informant` has reported `epoch`.

    The later recovery is the admin's last word. But a manager that `node rm` has removed ends no cluster, not even
    after a recovery of its own.
    """
    lost = {manager.id for manager in cluster.former_managers if manager.epoch}
    is_expelled = any(
        node_id in cluster.removed_nodes and node_id not in lost for node_id in (informant, epoch.founder)
    )
    return epoch.number > cluster.epoch and not is_expelled
