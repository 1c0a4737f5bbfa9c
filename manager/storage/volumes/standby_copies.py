"""Deletes the standby copies on former standby nodes."""

from dataclasses import replace

from core.ids import IdSource
from core.model import NodeState, Volume, VolumeRemoval
from core.model.volumes import STANDBY
from manager.rules.nodes import follows_orders
from manager.state.store import View
from manager.storage.volumes import advice
from manager.storage.volumes.runs import can_run


def without_outdated(view: View, volume: Volume, ids: IdSource) -> Volume:
    """Return the volume with a removal for each older copy, once the present standby node has a complete one.

    On one node, a new copy replaces the last one in the same way. A failed removal is a finding, and is not repeated.
    """
    runs = volume.standby
    if not (runs.enabled_at and runs.data_at) or volume.removals or volume.removal_error:
        return volume
    if not can_run(view, volume):  # without a sound home, any copy may be needed
        return volume
    copies = advice.standby_copies(view, volume.spec.name)
    if not copies:
        return volume
    (holder, newest), *older = copies
    if holder.id != runs.place or holder.status.state is not NodeState.READY or newest.at < runs.data_at:
        return volume
    ready = [node for node, _ in older if follows_orders(node)]
    return replace(volume, removals=tuple(VolumeRemoval(ids(), node.id, STANDBY) for node in ready))
