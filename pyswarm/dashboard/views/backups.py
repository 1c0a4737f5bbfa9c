"""The backups of a volume, and the buttons that make and restore one."""

import shlex

from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.volumes import is_active, snapshot_notes
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, age, cell, moment, table
from pyswarm.dashboard.views.volume_table import show_volume_size

_SHORT_ID = 8
"""The length of a snapshot's id in restic's output."""


def data_version(volume: api.Volume) -> str:
    """Return a text that changes when the volume gets other data or another home."""
    return f"{volume['ID']} {volume['Generation']}"


def backup_buttons(context: Context, volume: api.Volume) -> View | None:
    if not (_has_buttons(context, volume) and _has_target(volume)):
        return None
    return _with_target(volume, [{"name": "backup", "text": "Back up now"}])


def last_restore(volume: api.Volume) -> Cell:
    """Return when the volume was restored, and which data it got."""
    at = seconds_of(volume.get("RestoredAt", ""))
    transfer = volume.get("Transfer")
    if at and transfer and (transfer["Kind"], transfer["Step"]) == ("restore", "done") and "DataAt" in transfer:
        return cell(f"the data of {zoned_time(transfer['DataAt'])},", at=at)
    return age(at)


def backup_parts(context: Context, volume: api.Volume) -> list[View]:
    """Return the table of backups, the newest first, after the notices about backups and the last restore."""
    columns: list[Column[api.Snapshot]] = [
        Column("Snapshot", lambda snapshot: snapshot["ID"][:_SHORT_ID]),
        Column("Time", lambda snapshot: moment(seconds_of(snapshot.get("At", "")))),
        Column("Age", lambda snapshot: age(seconds_of(snapshot.get("At", "")))),
        Column("Size", show_volume_size, is_number=True),
        Column("Note", lambda snapshot: "; ".join(snapshot_notes(snapshot)), is_minor=True, is_long=True),
    ]
    if _has_buttons(context, volume):
        columns.append(Column("Actions", lambda snapshot: _restore_buttons(volume, snapshot)))
    newest_first = volume["Snapshots"][::-1]
    empty = "This volume has no backup."
    listed = table(context.page, columns, newest_first, lambda snapshot: snapshot["ID"], title="Backups", empty=empty)
    return [*_partners_left_out(context, volume), *_notice(context, volume), listed]


def _partners_left_out(context: Context, volume: api.Volume) -> list[View]:
    """Return a warning for each volume that shares the restored backup's pause, but has kept its data."""
    transfer = volume.get("Transfer")
    if transfer is None or transfer["Step"] != "done":
        return []
    start = seconds_of(transfer.get("StartedAt", ""))
    restored = {
        other["Name"]
        for other in context.cluster.volumes.values()
        if is_active(other.get("Transfer")) or seconds_of(other.get("RestoredAt", "")) >= start
    }
    return [
        {"kind": "text", "tone": "busy", "text": f"{name} was backed up together with this data, but was not restored."}
        for name in transfer.get("PartnerSnapshots", ())
        if name not in restored
    ]


def _notice(context: Context, volume: api.Volume) -> list[View]:
    if "Backup" in volume and volume["Backup"]["Running"]:
        return [{"kind": "text", "tone": "busy", "text": "A backup is running."}]
    if _has_buttons(context, volume) and not _has_target(volume):
        command = shlex.join(("pyswarm", "volume", "update", "--backup", "TARGET", volume["Name"]))
        return [{"kind": "text", "text": "To schedule backups:", "command": command}]
    return []


def _has_buttons(context: Context, volume: api.Volume) -> bool:
    return context.has_buttons(volume["Name"]) and not is_active(volume.get("Transfer"))


def _has_target(volume: api.Volume) -> bool:
    return "Backup" in volume and bool(volume["Backup"]["Every"])


def _restore_buttons(volume: api.Volume, snapshot: api.Snapshot) -> View:
    field = {"label": "New volume", "value": f"{volume['Name']}-{snapshot['ID'][:_SHORT_ID]}", "kind": "text"}
    buttons: list[View] = [
        {"name": "restore", "text": "Restore"},
        {"name": "restore-as", "text": "Restore as a copy", "field": field},
    ]
    return _with_target(volume, buttons, snapshot=snapshot["ID"])


def _with_target(volume: api.Volume, buttons: list[View], **more: str) -> View:
    target = {"collection": "volumes", "id": volume["Name"], "shown": data_version(volume), **more}
    return {"name": volume["Name"], "target": target, "buttons": buttons}
