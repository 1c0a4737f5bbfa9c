"""The tables of volumes and of folders with a home, which several pages show."""

from collections.abc import Iterable
from typing import Literal

from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.client.texts.volumes import UNCHECKED, flaw_of_copy, is_active, status_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.figures import show_size
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, age, cell, link, table

_STEPS = {"copying": "copying", "stopping": "stopping the tasks", "finishing": "copying the last changes"}


def volumes_tables(context: Context, volumes: Iterable[api.Volume]) -> list[View]:
    """Return a table of volumes, those with problems first. Return no table if there are no volumes."""
    cluster = context.cluster
    columns: list[Column[api.Volume]] = [
        Column("Volume", lambda item: cell(item["Name"], to=link("volume", item["Name"])), _by_name, is_long=True),
        Column("State", show_state, lambda item: str(show_state(item)["text"])),
        Column("Node", lambda item: show_node(cluster, item), lambda item: natural_sort_key(item["Hostname"])),
        Column("Size", show_volume_size, lambda item: item["Size"], is_number=True),
        Column("Placement", lambda item: item["Placement"], lambda item: item["Placement"], is_minor=True),
        _runs_column("Backup"),
        _runs_column("Standby"),
        Column("Used by", show_users, is_minor=True),
    ]
    rows = sorted(volumes, key=lambda item: (not item["Problems"], _by_name(item)))
    return [table(context.page, columns, rows, lambda item: item["ID"], title="Volumes")] if rows else []


def folders_tables(context: Context, node_id: str = "") -> list[View]:
    """Return a table of the folders with a home, or of those on one node. Return no table if there are none."""
    cluster = context.cluster
    columns: list[Column[api.HostPath]] = [
        Column("Folder", lambda item: item["Path"], lambda item: item["Path"], is_long=True),
        Column("State", lambda item: _folder_state(cluster, item)),
        Column("Node", lambda item: show_node(cluster, item), lambda item: natural_sort_key(item["Hostname"])),
        Column("Used by", show_users, is_minor=True),
    ]
    rows = [path for path in cluster.paths.values() if path["NodeID"] and node_id in ("", path["NodeID"])]
    return [table(context.page, columns, rows, lambda item: item["ID"], title="Folders")] if rows else []


def _folder_state(cluster: Cluster, path: api.HostPath) -> Cell:
    home = cluster.nodes.get(path["NodeID"])
    state = home["Status"]["State"] if home else "removed"
    if state != "ready":
        return cell(f"node {state}", tone="bad")
    return cell("in use", tone="good") if path["Services"] else cell("unused", tone="idle")


def volumes_of(cluster: Cluster, services: Iterable[api.Service]) -> list[api.Volume]:
    """Return the volumes that the services use."""
    names = {service["Spec"]["Name"] for service in services}
    return [volume for volume in cluster.volumes.values() if not names.isdisjoint(volume["Services"])]


def volumes_on(cluster: Cluster, node_id: str) -> list[api.Volume]:
    """Return the volumes whose home is the node."""
    return [volume for volume in cluster.volumes.values() if volume["NodeID"] == node_id]


def show_state(volume: api.Volume) -> View:
    text = status_of(volume)
    if is_active(volume.get("Transfer")):
        return cell(f"{text}: {_progress(volume['Transfer'])}", tone="busy")
    if volume["Problems"]:
        return cell(text, tone="bad")
    is_settled = volume["NodeState"] == "ready" and not volume["Removing"]
    return cell(text, tone="idle" if not volume["Services"] else "good" if is_settled else "busy")


def show_node(cluster: Cluster, item: api.Volume | api.VolumeCopy | api.HostPath) -> Cell:
    """Return the cell with the node of a volume or copy. A removed node has no link."""
    return cell(item["Hostname"], to=link("node", item["NodeID"]) if item["NodeID"] in cluster.nodes else "")


def show_volume_size(item: api.Volume | api.VolumeCopy | api.Snapshot) -> str:
    """Return the size of a volume, copy or snapshot; empty if it was not measured."""
    return show_size(item["Size"]) if item.get("Size") else ""


def show_users(volume: api.Volume | api.HostPath) -> Cell:
    users = [cell(name, to=link("service", name)) for name in volume["Services"]]
    return {"list": users} if users else ""


def show_runs(runs: api.Runs | None) -> Cell:
    """Return the cell with the age of the newest backup or standby copy. `runs` is None if there are none."""
    if not runs:
        return ""
    at = _data_at(runs)
    if flaw := flaw_of_copy(runs):
        return cell(f"{flaw}, data from" if at else flaw, tone="busy" if flaw == UNCHECKED else "bad", at=at)
    return age(at, tone="good") or cell("running" if runs["Running"] else "none yet", tone="busy")


def _runs_column(key: Literal["Backup", "Standby"]) -> Column[api.Volume]:
    return Column(key, lambda item: show_runs(item.get(key)), lambda item: _data_at(item.get(key)), is_minor=True)


def _data_at(runs: api.Runs | None) -> float:
    return seconds_of(runs.get("DataAt", "") if runs else "")


def _progress(transfer: api.Transfer) -> str:
    if "Waiting" in transfer:
        return f"waiting: {transfer['Waiting']}"
    if transfer["Step"] == "copying" and transfer.get("Total"):
        return f"{min(100, 100 * transfer.get('Copied', 0) // transfer['Total'])} %"
    return _STEPS[transfer["Step"]]


def _by_name(volume: api.Volume) -> tuple[tuple[str, int], ...]:
    return natural_sort_key(volume["Name"])
