"""Restores the volumes of a cluster that was recovered without its nodes, as soon as nodes can take them."""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import BackupSnapshot, Node, TransferStep, Volume, VolumeTransfer
from core.model.volumes import LATEST
from core.settings.retention import listed
from core.settings.volumes import RESTIC, settings_of
from manager.rules.bindings import used_together
from manager.rules.nodes import hostname_of
from manager.state.store import Transaction, View
from manager.storage.volumes import homes, runs, transfers


def target_of(volume: Volume) -> str:
    """Return the name of the target that may have backups of the volume; empty if there is none."""
    plan = settings_of(volume.labels).backup
    return volume.backup.place or (plan.target if plan is not None else "")


def awaiting_restore(volume: Volume, snapshots: Sequence[BackupSnapshot], now: int) -> Volume:
    """Return the volume without a home, so that no task starts with it, whatever its placement is.

    `snapshots` are its own in its repository, if that could be read. A node may have any later generation than the
    backup knows, also from an earlier recovery, and would take it for the restored data. So the time gives the next.
    """
    own = snapshots or volume.own_snapshots
    known = listed(own, own[-1].owner) if own else ()
    data_at = max((item.at for item in known if item.tag in volume.data_tags), default=0)
    return replace(
        homes.next_generation(volume, None, has_data=True),
        generation=max(volume.generation + 1, now // SECOND),
        hostname=volume.hostname,
        transfer=None,
        snapshots=known,
        backup=replace(volume.backup, run_id="", place=target_of(volume), data_at=data_at),
        awaits_restore=True,
        replaced_at=now,
    )


def restore(tx: Transaction, volume: Volume, restore_id: str, now: int) -> int | None:
    """Start the restore of the newest backup if it is possible. Otherwise, return when (ns) to try again."""
    last = volume.transfer
    if last is not None and now < (retry := transfers.retry_time(last)):
        return retry
    try:
        node = _node_for(tx, volume)
    except FailedPrecondition:
        return now + transfers.FIRST_RETRY // 2
    transfer = VolumeTransfer(
        restore_id,
        node.id,
        started_at=now,
        step_at=now,
        snapshot=LATEST,
        target=volume.backup.place,
        of_volume=volume.spec.name,
        attempt=last.attempt + 1 if last is not None else 1,
    )
    tx.update(replace(volume, transfer=transfer))
    return None


def why_waiting(view: View, volume: Volume) -> str:
    """Return why the volume's restore cannot start; empty if nothing prevents it, or none is awaited."""
    try:
        if volume.awaits_restore and not transfers.is_busy(volume):
            _node_for(view, volume)
    except FailedPrecondition as error:
        return f"the restore of volume {volume.spec.name} waits, because {error.message}"
    return ""


def _node_for(view: View, volume: Volume) -> Node:
    """Return the node of the volumes that tasks use with this one, else if possible one named like the former home."""
    if reason := runs.why_no_target(view, volume.backup.place):
        raise FailedPrecondition(reason)
    others = used_together(view, volume, lambda other: True)
    places = (item.transfer.to_node if item.transfer and item.transfer.is_active else item.node_id for item in others)
    shared = next(filter(None, map(view.node, places)), None)
    failed = volume.transfer.to_node if volume.transfer and volume.transfer.step is TransferStep.FAILED else ""
    named = next((node.id for node in view.nodes() if hostname_of(node) == volume.hostname and node.id != failed), "")
    return transfers.choose_node(view, others, RESTIC, shared, avoid=failed, prefer=named)
