"""Keeps tasks where they run, although versions after 0.7.0 bind more volumes to a home."""

import hashlib
from dataclasses import replace

from core.model import DataLeft, Service, Volume, VolumeSpec
from core.settings.volumes import PLACEMENT, Policy, Sharing, settings_of
from manager.rules.bindings import bindings_of, needs_several_nodes, present, size_of, slots_using, tasks_using
from manager.rules.nodes import hostname_of
from manager.rules.tasks import is_live
from manager.state.store import Transaction, View
from manager.storage.volumes import homes

_ID_LENGTH = 25


def mark_split_volumes(tx: Transaction) -> None:
    """Record the other copy of each volume whose service was scaled up to further nodes. Its replicas then stay."""
    for volume in list(tx.all(Volume)):
        others = [node for node, _ in present(tx, volume.spec.name) if node.id != volume.node_id]
        if others and volume.left is None and _was_bound_to_one_replica(tx, volume):
            other = min(others, key=hostname_of)
            left = DataLeft(other.id, hostname_of(other), volume.meta.updated_at, homes.OTHER_COPY, is_other_copy=True)
            tx.change(volume, left=left)


def _was_bound_to_one_replica(view: View, volume: Volume) -> bool:
    if settings_of(volume.labels).sharing is Sharing.ALL:
        return False
    for service, _, mounted in slots_using(view, volume.spec.name):
        if service.spec.name == volume.service_name and not mounted.is_per_slot:
            return size_of(view, service) > 1 and not needs_several_nodes(view, service)
    return False


def pin_by_default(tx: Transaction) -> None:
    """Give the placement `pin` to a cluster for which nobody has chosen one. Up to 0.7.0, that meant `prefer`."""
    cluster = tx.cluster
    if cluster is None or cluster.spec.volume_placement:
        return
    for task in list(filter(is_live, tx.tasks())):
        if service := tx.service(task.service_id):
            _keep_prefer_for_readers(tx, service, task.slot)
    tx.change(cluster, spec=replace(cluster.spec, volume_placement=Policy.PIN.value))


def _keep_prefer_for_readers(tx: Transaction, service: Service, slot: int) -> None:
    """Label the slot's volumes that a task reads away from their data, because `pin` would restart that task."""
    for binding in bindings_of(tx, service, slot):
        name, volume = binding.mounted.name, binding.volume
        if volume is None and (found := homes.search(tx, service, binding)).home is not None:
            volume_id = hashlib.sha256(name.encode()).hexdigest()[:_ID_LENGTH]
            volume = homes.adopted(tx, volume_id, service, slot, name, found, service.meta.updated_at)
        if volume is None or settings_of(volume.labels).placement:
            continue
        readers = (task for task, mounted in tasks_using(tx, name) if mounted.is_read_only and is_live(task))
        if any(task.slot and task.node_id not in ("", volume.node_id) for task in readers):
            volume = replace(volume, spec=VolumeSpec(name, volume.spec.labels | {PLACEMENT: Policy.PREFER.value}))
            store = tx.create if binding.volume is None else tx.update
            store(volume)
