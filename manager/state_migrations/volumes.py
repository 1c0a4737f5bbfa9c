"""Keeps tasks where they run, although versions after 0.7.0 bind more volumes to a home."""

from core.model import DataLeft, Volume
from core.settings.volumes import Sharing, settings_of
from manager.rules.bindings import needs_several_nodes, present, size_of, slots_using
from manager.rules.nodes import hostname_of
from manager.state.store import Transaction, View
from manager.storage.volumes.homes import OTHER_COPY


def mark_split_volumes(tx: Transaction) -> None:
    """Record the other copy of each volume whose service was scaled up to further nodes. Its replicas then stay."""
    for volume in list(tx.all(Volume)):
        others = [node for node, _ in present(tx, volume.spec.name) if node.id != volume.node_id]
        if others and volume.left is None and _was_bound_to_one_replica(tx, volume):
            other = min(others, key=hostname_of)
            left = DataLeft(other.id, hostname_of(other), volume.meta.updated_at, OTHER_COPY, is_other_copy=True)
            tx.change(volume, left=left)


def _was_bound_to_one_replica(view: View, volume: Volume) -> bool:
    if settings_of(volume.labels).sharing is Sharing.ALL:
        return False
    for service, _, mounted in slots_using(view, volume.spec.name):
        if service.spec.name == volume.service_name and not mounted.is_per_slot:
            return size_of(view, service) > 1 and not needs_several_nodes(view, service)
    return False
