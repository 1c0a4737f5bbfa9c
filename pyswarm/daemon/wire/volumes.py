"""Volumes and the commands for them. Docker's API does not have them.

The JSON of a volume includes the nodes' reports and the services that use the volume.
"""

from collections.abc import Iterator, Mapping

from core.model import (
    Availability,
    BackupSnapshot,
    BackupTarget,
    BackupTargetSpec,
    DataLeft,
    LocalState,
    LocalVolume,
    Node,
    NodeState,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeRuns,
    VolumeTransfer,
)
from core.settings.volumes import BackupPlan, StandbyPlan, settings_of
from manager.rules import bindings
from manager.rules.nodes import name_of_node
from manager.state.store import View
from manager.storage.volumes import partners, problems, transfers
from manager.storage.volumes.homes import backup_state
from manager.storage.volumes.runs import Plan, backup_status, interval_at, is_overdue, next_time
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import (
    optional_time,
    show_meta,
    sorted_by_key,
)
from pyswarm.daemon.wire.names import api_name

_KEYS: Mapping[VolumeAction, tuple[str, ...]] = {
    VolumeAction.UPDATE: ("Labels", "RemovedLabels"),
    VolumeAction.ADOPT: ("Node", "Copy", "NodeIsOff", "Alone"),
    VolumeAction.FORGET: ("NodeIsOff",),
    VolumeAction.MOVE: ("Node", "Force"),
    VolumeAction.CANCEL: (),
    VolumeAction.BACKUP: (),
    VolumeAction.RESTORE: ("Node", "Snapshot", "Target", "NewName", "Replace", "NodeIsOff", "Alone"),
}


def read_command(action: VolumeAction, name: str, body: object) -> VolumeCommand:
    """Return the command. Keys that the action would ignore are refused."""
    fields = Fields(body)
    fields.refuse_others(but=_KEYS[action])
    return VolumeCommand(
        action,
        name,
        node=fields.text("Node"),
        copy_id=fields.text("Copy"),
        labels=fields.labels("Labels"),
        removed_labels=fields.texts("RemovedLabels"),
        snapshot=fields.text("Snapshot"),
        target=fields.text("Target"),
        new_name=fields.text("NewName"),
        node_is_off=fields.flag("NodeIsOff"),
        force=fields.flag("Force"),
        alone=fields.flag("Alone"),
        replaces=fields.flag("Replace"),
    )


def show_volume(view: View, volume: Volume, now: int) -> api.Volume:
    name = volume.spec.name
    home = view.node(volume.node_id)
    local = _local(home, name)
    return {
        **show_meta(volume.id, volume.meta),
        **_show_place(view, volume, is_bound=True),
        "NodeState": _node_state(home) if volume.node_id else "",
        "Generation": volume.generation,
        "HasData": volume.has_data,
        "Size": local.size if local is not None else 0,
        "Placement": bindings.policy_of(view, volume.labels).value,
        "Labels": sorted_by_key({**volume.mount_labels, **volume.spec.labels}),
        "Problems": problems.of_volume(view, volume, now),
        **omit_zero(AwaitsRestore=volume.awaits_restore, RestoredAt=optional_time(volume.restored_at)),
        "Removing": volume.removed or bool(volume.removals),
        "RemovalError": volume.removal_error,
        **omit_none(
            Left=_show_departure(volume.left) if volume.left else None,
            Transfer=_show_transfer(view, volume, volume.transfer) if volume.transfer else None,
        ),
        **_show_schedules(view, volume, now),
        "Snapshots": [show_snapshot(volume, snapshot) for snapshot in volume.snapshots],
        "Copies": [copy for node in view.find(Node, "volume", name) for copy in _show_copies(view, volume, node)],
    }


def show_unbound(view: View, volume: Volume) -> api.VolumePlace:
    """Return a volume of a node's engine. `volume` has only its name and its node."""
    return _show_place(view, volume, is_bound=False)


def _show_place(view: View, volume: Volume, is_bound: bool) -> api.VolumePlace:
    return {
        "Name": volume.spec.name,
        "Bound": is_bound,
        "NodeID": volume.node_id,
        "Hostname": name_of_node(view, volume.node_id, volume.hostname) if volume.node_id else "",
        "Services": sorted(service.spec.name for service in bindings.users_of(view, volume.spec.name)),
    }


def _show_departure(left: DataLeft) -> api.Departure:
    return {"Hostname": left.hostname, **omit_zero(At=optional_time(left.at)), "Reason": left.reason}


def show_snapshot(volume: Volume, snapshot: BackupSnapshot) -> api.Snapshot:
    return {
        "ID": snapshot.id,
        **omit_zero(At=optional_time(snapshot.at)),
        "Size": snapshot.size,
        "Current": volume.has_data_of(snapshot),
        **omit_zero(Manual=snapshot.is_manual, Release=snapshot.release, Foreign=not volume.owns(snapshot)),
    }


def _show_transfer(view: View, volume: Volume, transfer: VolumeTransfer) -> api.Transfer:
    progress, is_installing = transfers.progress_of(view, volume), transfers.is_installing(volume)
    members = transfers.members_of(view, transfer) if transfer.is_active else []
    return {
        "ID": transfer.id,
        "Kind": "move" if transfer.is_move else "restore",
        "Hostname": name_of_node(view, transfer.to_node),
        "Step": api_name(transfer.step),
        "Copied": progress.copied,
        "Total": progress.total,
        **omit_zero(StartedAt=optional_time(transfer.started_at), DataAt=optional_time(transfer.data_at)),
        **omit_zero(Snapshot=transfer.restored_id, PartnerSnapshots=sorted_by_key(transfer.partner_snapshots)),
        **omit_zero(Waiting=problems.why_transfer_waits(view, volume)),
        "Installing": is_installing,
        **omit_zero(Partners=sorted(item.spec.name for item in members if item.id != volume.id)),
        "Error": transfers.install_error(view, volume) if is_installing else transfer.error,
    }


def _show_schedules(view: View, volume: Volume, now: int) -> api.Schedules:
    """Return `Backup` and `Standby`, each if it is scheduled or has run. `Every` is 0 if it is not scheduled."""
    settings = settings_of(volume.labels)
    shown = api.Schedules()
    if settings.backup is not None or volume.backup.place:
        shown["Backup"] = _show_backup(view, volume, settings.backup, now)
        if apart := partners.copied_apart(view, volume, volume.backup, partners.backup_terms):
            shown["Backup"]["Apart"] = apart
    if settings.standby is not None or volume.standby.place:
        shown["Standby"] = _show_standby(view, volume, settings.standby, now)
        if apart := partners.copied_apart(view, volume, volume.standby, partners.standby_terms):
            shown["Standby"]["Apart"] = apart
    return shown


def _show_backup(view: View, volume: Volume, plan: BackupPlan | None, now: int) -> api.Backup:
    target = plan.target if plan else volume.backup.place
    shown: api.Backup = {"Target": target, **_show_runs(volume.backup, plan, now), **_show_timing(volume, plan, now)}
    if volume.backup.run_id:
        progress = backup_status(view, volume)
        shown["Copied"] = progress.copied
        shown["Total"] = progress.total
    if volume.snapshots:
        shown["Check"] = _show_check(view, volume)
    return shown


def _show_timing(volume: Volume, plan: BackupPlan | None, now: int) -> api.BackupProgress:
    """Return the fields of a backup that has a cron schedule."""
    if plan is None or (schedule := plan.schedule) is None:
        return {}
    upcoming = optional_time(next_time(volume.backup, schedule, now))
    return {"Schedule": plan.cron, "Timezone": plan.timezone, **omit_zero(NextAt=upcoming)}


def _show_standby(view: View, volume: Volume, plan: StandbyPlan | None, now: int) -> api.Standby:
    planned_node = plan.node if plan else ""
    host = name_of_node(view, volume.standby.place or planned_node, volume.standby.hostname)
    return {"Hostname": host, **_show_runs(volume.standby, plan, now)}


def _show_check(view: View, volume: Volume) -> api.BackupCheck:
    """Return the check of the newest backup. `Reader` is the other node that has read it, if there is one."""
    check = volume.backup_check
    has_reader = check.finished_at and not (check.run_id or check.failures) and check.node_id != volume.node_id
    return {
        "State": backup_state(volume).value,
        "Running": bool(check.run_id),
        "Writer": check.writer,
        "Reader": name_of_node(view, check.node_id) if has_reader else "",
        **omit_zero(FinishedAt=optional_time(check.finished_at)),
    }


def _show_runs(runs: VolumeRuns, plan: Plan | None, now: int) -> api.Runs:
    return {
        "Every": interval_at(plan, now) if plan is not None else 0,
        "Running": bool(runs.run_id),
        **omit_zero(
            StartedAt=optional_time(runs.started_at),
            FinishedAt=optional_time(runs.finished_at),
            DataAt=optional_time(runs.data_at),
            Waiting=problems.why_run_waits(runs),
            Pause=runs.pause,
            Partners=list(runs.partners),
            Vanished=[item.id for item in runs.vanished],
        ),
        "Error": runs.error,
        "Overdue": plan is not None and is_overdue(runs, plan, now),
    }


def _show_copies(view: View, volume: Volume, node: Node) -> Iterator[api.VolumeCopy]:
    """Yield the node's copies of the volume. An engine's volume with the same name counts, except on the home."""
    host = name_of_node(view, node.id)
    if node.id != volume.node_id and (local := _local(node, volume.spec.name)) is not None:
        yield {"NodeID": node.id, "Hostname": host, "ID": "", "Kind": "volume", "Size": local.size}
    for copy in node.volumes.copies_of(volume.spec.name) if node.volumes is not None else ():
        yield {
            "NodeID": node.id,
            "Hostname": host,
            "ID": copy.id,
            "Kind": api_name(copy.kind),
            "Size": copy.size,
            **omit_zero(At=optional_time(copy.at), ExpiresAt=optional_time(copy.expires_at)),
        }


def _local(node: Node | None, name: str) -> LocalVolume | None:
    """Return the node's report on its engine's volume, if the volume exists."""
    local = node.volumes.named(name) if node is not None and node.volumes is not None else None
    return local if local is not None and local.state is LocalState.PRESENT else None


def _node_state(node: Node | None) -> str:
    if node is None:
        return "removed"
    if node.status.state is not NodeState.READY:
        return "down"
    return "drain" if node.spec.availability is Availability.DRAIN else "ready"


def read_target_spec(body: object) -> BackupTargetSpec:
    fields = Fields(body)
    spec = BackupTargetSpec(
        fields.text("Name"), fields.labels("Labels"), fields.text("URL"), fields.text("Secret"), fields.text("MinKeep")
    )
    fields.refuse_others()
    return spec


def show_target(target: BackupTarget) -> api.BackupTarget:
    spec = target.spec
    return {
        **show_meta(target.id, target.meta),
        "Spec": {
            "Name": spec.name,
            "Labels": sorted_by_key(spec.labels),
            "URL": spec.url,
            "Secret": spec.secret,
            **omit_zero(MinKeep=spec.min_keep),
        },
        **omit_none(
            ClusterBackup=_show_runs(target.cluster_backup, None, 0) if target.cluster_backup.started_at else None,
            Check=_show_runs(target.check, None, 0) if target.check.started_at else None,
        ),
    }
