"""The commands behind the buttons that back up and restore a volume."""

import re
import shlex
from collections.abc import Mapping

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from pyswarm.client.texts.volumes import set_aside, snapshot_notes
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.plans import DETACH, Plan
from pyswarm.dashboard.views.backups import data_version

_NAME = re.compile(r"[a-zA-Z0-9][\w.-]+", re.ASCII)


def plan_for_volume(cluster: Cluster, request: Mapping[str, object]) -> Plan:
    """Return the plan for a request whose `id` is a volume's name. Raises like `actions.plan`."""
    volume = next((item for item in cluster.volumes.values() if item["Name"] == request.get("id")), None)
    if volume is None:
        raise NotFound("the volume was removed in the meantime")
    if data_version(volume) != request.get("shown"):
        raise FailedPrecondition("the volume was restored, moved or replaced in the meantime. Look at it and try again")
    match request.get("action"):
        case "backup":
            return _back_up(volume)
        case "restore":
            return _restore(volume, _snapshot_in(volume, request))
        case "restore-as":
            return _restore_as(volume, _snapshot_in(volume, request), str(request.get("value", "")).strip())
    raise InvalidArgument("there is no such action")


def _snapshot_in(volume: api.Volume, request: Mapping[str, object]) -> api.Snapshot:
    for snapshot in volume["Snapshots"]:
        if snapshot["ID"] == request.get("snapshot"):
            return snapshot
    raise NotFound("the volume no longer lists this backup: choose another one")


def _back_up(volume: api.Volume) -> Plan:
    effect = "Backs the volume up now, with the same pause as a scheduled backup. It is kept for a week at least."
    command = ("volume", "backup", volume["Name"])
    apart = volume["Backup"].get("Apart", []) if "Backup" in volume else []
    notes = [f"Its tasks also use {other}, which is backed up at other moments." for other in apart]
    return Plan(command, effect, flags=DETACH, continues=True, notes=notes, proposal=_proposal(volume, "backup"))


def _restore(volume: api.Volume, snapshot: api.Snapshot) -> Plan:
    command = _restore_command(volume, snapshot)
    if volume["NodeState"] == "down":
        confirmed = shlex.join(("pyswarm", *command, "--node-is-off"))
        raise FailedPrecondition(
            f"{volume['Hostname']} is down, but its tasks may still write. An admin must make sure that it is off, "
            f"and then run `{confirmed}`"
        )
    return Plan(
        command,
        f"Replaces the data of {volume['Name']} with {_described(snapshot)}.",
        is_risky=True,
        flags=DETACH,
        continues=True,
        notes=[set_aside(volume)] if volume["Hostname"] else [],
        proposal=_proposal(volume, "restore", Snapshot=snapshot["ID"]),
    )


def _restore_as(volume: api.Volume, snapshot: api.Snapshot, new_name: str) -> Plan:
    name = volume["Name"]
    if not _NAME.fullmatch(new_name) or new_name == name:  # with its own name, the command would replace the data
        raise InvalidArgument(f"give a name for the new volume, such as {name}-trial")
    return Plan(
        (*_restore_command(volume, snapshot), "--as", new_name),
        f"Creates the volume {new_name} from {_described(snapshot)}. {name} is unchanged.",
        flags=DETACH,
        continues=True,
        proposal=_proposal(volume, "restore", Snapshot=snapshot["ID"], NewName=new_name),
    )


def _restore_command(volume: api.Volume, snapshot: api.Snapshot) -> tuple[str, ...]:
    return "volume", "restore", volume["Name"], "--from", snapshot["ID"]


def _described(snapshot: api.Snapshot) -> str:
    text = f"the backup of {zoned_time(snapshot['At'])}" if "At" in snapshot else f"snapshot {snapshot['ID']}"
    notes = "; ".join(snapshot_notes(snapshot))
    return f"{text} ({notes})" if notes else text


def _proposal(volume: api.Volume, action: str, **body: str) -> api.Proposal:
    return {"Volumes": [{"Name": volume["Name"], "Action": action, "Body": body}]}
