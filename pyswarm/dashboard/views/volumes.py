"""The list of the cluster's volumes, and the page of a volume with its copies and backups."""

from core.units import format_duration
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.volumes import pause_of, readability_of
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.backups import backup_buttons, backup_parts, last_restore
from pyswarm.dashboard.views.parts import Column, Context, View, age, facts, missing, table
from pyswarm.dashboard.views.problems import problem_parts
from pyswarm.dashboard.views.services import services_table
from pyswarm.dashboard.views.volume_table import (
    folders_tables,
    show_node,
    show_runs,
    show_state,
    show_volume_size,
    volumes_tables,
)

_NO_VOLUMES = "The cluster tracks no volume yet. It does so when a service with one replica uses a named volume:"
_FIRST_VOLUME = "pyswarm service create --name store --mount source=store_data,target=/data redis"
_COPIES = {
    "set-aside": "earlier data, set aside",
    "incoming": "being filled by a move or restore",
    "standby": "standby copy",
    "mirror": "local copy for backups",
    "volume": "another volume with this name",
}


def volumes_page(context: Context) -> View:
    volumes = context.cluster.volumes.values()
    parts = [
        *problem_parts(context),
        *volumes_tables(context, volumes),
        *folders_tables(context),
    ]
    nothing = {"kind": "empty", "text": _NO_VOLUMES, "command": _FIRST_VOLUME}
    return {"title": "Volumes", "area": "volumes", "parts": parts or [nothing]}


def volume_page(context: Context) -> View:
    cluster, name = context.cluster, context.page.path[1]
    volume = next((item for item in cluster.volumes.values() if name in (item["Name"], item["ID"])), None)
    if volume is None:
        return {**missing("volume", name), "area": "volumes"}
    users = [service for service in cluster.services.values() if service["Spec"]["Name"] in volume["Services"]]
    return {
        "title": volume["Name"],
        "area": "volumes",
        "heading": {"facts": _facts(cluster, volume), "actions": backup_buttons(context, volume)},
        "parts": [
            *problem_parts(context),
            services_table(context, users, title="Used by", empty="No service uses this volume."),
            _copies(context, volume),
            *backup_parts(context, volume),
        ],
    }


def _facts(cluster: Cluster, volume: api.Volume) -> list[View]:
    backup, standby = volume.get("Backup"), volume.get("Standby")
    return facts(
        State=show_state(volume),
        Node=show_node(cluster, volume),
        Size=show_volume_size(volume),
        Placement=volume["Placement"],
        Backups=backup and _schedule(backup, backup["Target"]),
        Next_backup=zoned_time(backup["NextAt"], backup["Timezone"]) if backup and "NextAt" in backup else "",
        Last_backup=show_runs(backup),
        Backup_pause=pause_of(backup),
        Readable=readability_of(backup["Check"]) if backup and "Check" in backup else "",
        Restored=last_restore(volume),
        Standby=standby and _schedule(standby, standby["Hostname"]),
        Last_copy=show_runs(standby),
        Standby_pause=pause_of(standby),
    )


def _schedule(runs: api.Backup | api.Standby, place: str) -> str:
    if not runs["Every"]:
        return "off"
    if "Schedule" in runs:
        return f"{runs['Schedule']} ({runs['Timezone']}) to {place}"
    every = format_duration(runs["Every"]).replace("m0s", "m").replace("h0m", "h")
    return f"every {every}" + (f" to {place}" if place else "")


def _copies(context: Context, volume: api.Volume) -> View:
    def show_kind(copy: api.VolumeCopy) -> str:
        kind, hours = _COPIES[copy["Kind"]], (seconds_of(copy.get("ExpiresAt", "")) - context.now) / 3600
        return f"{kind}; will be deleted in {max(1, round(hours))} h" if copy.get("ExpiresAt") else kind

    columns: list[Column[api.VolumeCopy]] = [
        Column("Node", lambda copy: show_node(context.cluster, copy)),
        Column("Copy", lambda copy: copy["ID"], is_minor=True),
        Column("Age", lambda copy: age(seconds_of(copy.get("At", "")))),
        Column("Size", show_volume_size, is_number=True),
        Column("Kind", show_kind),
    ]
    return table(
        context.page,
        columns,
        volume["Copies"],
        lambda copy: f"{copy['NodeID']} {copy['ID']}",
        title="Copies",
        empty="No node has a copy of this volume.",
    )
