"""Describes the changes of volumes and of folders with a home, for the history of the services that use them."""

from collections.abc import Iterator, Mapping

from core.model import DataLeft, HostPath, TransferStep, Volume, VolumeTransfer
from core.model.volumes import LATEST, STANDBY
from manager.storage.volumes.transfers import stops_tasks
from pyswarm.daemon.api.history.service_changes import Step

_VOLUME = "volume"
_SHORT_ID = 8
"""The length of a snapshot's id in restic's output."""


def volume_steps(old: Volume | None, new: Volume | None, hosts: Mapping[str, str]) -> Iterator[Step]:
    """Yield what happened to a volume. None means that it does not exist. `hosts` maps the nodes' ids to names."""
    if new is None or new.removed:
        if old is not None and not old.removed:
            yield Step(_VOLUME, f"{old.spec.name} was removed")
        return
    old, transfer = old or Volume(), new.transfer
    if transfer is not None and _has_begun_or_ended(old.transfer, transfer):
        yield Step(_VOLUME, _on_transfer(old, new.spec.name, transfer, hosts))
        if transfer.step is TransferStep.DONE:
            return
    if new.left is not None and new.left != old.left:
        yield left_step(new, new.left)
    elif change := _on_home(old, new):
        yield Step(_VOLUME, change)


def folder_steps(old: HostPath | None, new: HostPath) -> Iterator[Step]:
    """Yield a step if the path has a new home."""
    if new.is_home and not (old is not None and old.is_home and old.node_id == new.node_id):
        change = "is created" if new.is_creating and not new.spec.node else "was adopted" if new.spec.node else "stays"
        yield Step("folder", f"{new.spec.name} {change} on {new.hostname}")


def left_step(volume: Volume, left: DataLeft) -> Step:
    """Return the step in which the volume got its home without the data that `left` describes."""
    name = volume.spec.name
    if left.is_other_copy:
        return Step(_VOLUME, f"{name} was adopted on {volume.hostname}, but {left.hostname} {left.reason}")
    where = f"is missing on {left.hostname}" if left.was_missing else f"is on {left.hostname}, which {left.reason}"
    return Step(_VOLUME, f"a task starts without the data of {name}: the data {where}")


def failed_runs(old: Volume, new: Volume) -> Iterator[Step]:
    """Yield the failures of backups and standby copies. The details do not name the volume."""
    if new.backup.failures > old.backup.failures:
        yield Step("backup failed", new.backup.error)
    if new.standby.failures > old.standby.failures:
        yield Step("standby failed", new.standby.error)


def stop_reason(volume: Volume) -> str:
    """Return why the tasks that use the volume must stop; empty if they need not."""
    transfer, name = volume.transfer, volume.spec.name
    if transfer is not None and stops_tasks(volume):
        return f"for the {_kind(transfer)} of {name}"
    return f"for the backup of {name}" if volume.backup.run_id and volume.backup.has_stopped else ""


def _on_home(old: Volume, new: Volume) -> str:
    name, host = new.spec.name, new.hostname
    if (new.node_id, new.generation) == (old.node_id, old.generation):
        return f"{name} was adopted on {host}: it keeps its present data" if old.left and not new.left else ""
    if not new.node_id:
        return f"{name} was forgotten: the next task starts with an empty volume"
    if new.left is not None and old.has_data and new.first_generation != old.first_generation:
        # `left` still describes the first start without the data.
        places = f"the latest data is on {old.hostname}, and earlier data on {new.left.hostname}"
        return f"a task starts without the data of {name}: {places}"
    was_forgotten = old.id and not old.node_id and new.generation == old.generation
    if new.has_data and not was_forgotten:
        return f"{name} was adopted on {host}" + (f", from the copy {new.origin}" if new.origin else "")
    return f"{name} is created on {host}"


def _has_begun_or_ended(before: VolumeTransfer | None, transfer: VolumeTransfer) -> bool:
    return before is None or (before.id, before.is_active) != (transfer.id, transfer.is_active)


def _on_transfer(old: Volume, name: str, transfer: VolumeTransfer, hosts: Mapping[str, str]) -> str:
    host = hosts.get(transfer.to_node, transfer.to_node)
    if transfer.is_move:
        route = f"from {old.hostname}" + (f" to {host}" if host else "")
    else:
        sources = {STANDBY: "the standby copy", LATEST: "the latest backup"}
        snapshot = transfer.restored_id or transfer.snapshot
        route = f"on {host} from {sources.get(snapshot, f'snapshot {snapshot[:_SHORT_ID]}')}"
    if transfer.step is TransferStep.DONE:
        return f"{name} was {'moved' if transfer.is_move else 'restored'} {route}"
    result = "was cancelled" if transfer.is_cancelled else f"failed: {transfer.error}"
    return f"the {_kind(transfer)} of {name} {route} {'begins' if transfer.is_active else result}"


def _kind(transfer: VolumeTransfer) -> str:
    return "move" if transfer.is_move else "restore"
