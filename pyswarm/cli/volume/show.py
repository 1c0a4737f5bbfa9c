"""`volume ls` and `volume backups`."""

import time
from collections.abc import Iterable, Sequence

import click

from core.units import format_size
from pyswarm.cli.output.printing import Listing, print_listing, print_text, print_warnings
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filter_option, filters_of, format_option, quiet_option
from pyswarm.cli.parsing.short_names import with_full_names
from pyswarm.cli.volume.calls import (
    TARGETS,
    complete_targets,
    full_volume_name,
    print_problems,
    read_volume,
    volume_argument,
)
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import NOT_FOUND, ApiError
from pyswarm.client.formatting import ago, local_time, natural_sort_key, seconds_of
from pyswarm.client.texts.volumes import age_of_copy, snapshot_notes, status_of
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_FIELDS = ("Name", "Node", "Size", "Services", "Placement", "Backup", "Standby", "Status")
_VOLUMES = Listing(
    {field: field.upper() for field in _FIELDS}, raw={field.lower(): field for field in _FIELDS}, quiet="{{.Name}}"
)
_BACKUPS = Listing(
    {"ID": "SNAPSHOT", "Time": "TIME", "Age": "AGE", "Size": "SIZE", "Note": "NOTE"},
    raw={"snapshot": "ID", "time": "Time", "size": "Size"},
)


@command("ls", "List the volumes that are bound to a node. BACKUP and STANDBY show the age of the newest copy.")
@click.option("-a", "--all", "everything", is_flag=True, help="Also list the nodes' other named volumes.")
@filter_option
@format_option
@click.option("-q", "--quiet", is_flag=True, help="Only display names.")
@click.pass_obj
def list_volumes(
    client: Client, everything: bool, filters: tuple[tuple[str, str], ...], template: str, quiet: bool
) -> None:
    found = client.get(VOLUMES, {"filters": filters_of(with_full_names(client, filters)), "all": everything})
    found.sort(key=lambda volume: (natural_sort_key(volume["Name"]), natural_sort_key(volume["Hostname"])))
    now = time.time()
    print_listing(_VOLUMES, [_row(volume, now) for volume in found], template, quiet)
    if not quiet:
        print_problems(found)


def _row(volume: api.Volume, now: float) -> Row:
    row = Row(
        Name=volume["Name"],
        Node=volume["Hostname"] or "-",
        Size=format_size(volume["Size"]) if volume.get("Size") else "-",
        Services=",".join(volume["Services"]) or "-",
        Placement=volume.get("Placement") or "-",
        Backup=age_of_copy(volume.get("Backup"), now),
        Standby=age_of_copy(volume.get("Standby"), now),
        Status=status_of(volume),
    )
    row.labels = volume.get("Labels") or {}
    return row


@command("backups", "List the newest backups of a volume, oldest first. Those of a removed volume are listed too.")
@volume_argument
@click.option(
    "--target",
    default="",
    metavar="TARGET",
    shell_complete=complete_targets,
    help="Read all backups from this backup target (default for a removed volume: from each target).",
)
@format_option
@quiet_option
@click.pass_obj
def list_backups(client: Client, name: str, target: str, template: str, quiet: bool) -> None:
    if target:  # a removed volume with this exact name wins, so that its backups can be listed in any folder
        names = dict.fromkeys((name, full_volume_name(client, name)))
        if not any(_list_stored_backups(client, each, [target], template, quiet) for each in names):
            raise click.ClickException(f"this manager finds no backups of volume {name} on {target}")
        return
    name = full_volume_name(client, name)
    try:
        volume = read_volume(client, name)
    except ApiError as error:
        targets = _searchable_targets(client) if error.status == NOT_FOUND else []
        if not targets:
            raise
        if not _list_stored_backups(client, name, targets, template, quiet):
            searched = ", ".join(targets)
            raise click.ClickException(f"{error.message}. This manager finds no backups of it on {searched}") from None
        return
    _print_snapshots(volume["Snapshots"], template, quiet)
    if "Backup" in volume and (lost := ", ".join(volume["Backup"].get("Vanished", ()))):
        print_warnings([f"these snapshots are damaged, or have vanished from {volume['Backup']['Target']}: {lost}"])
    if quiet:
        return
    if not volume["Snapshots"]:
        print_text(_without_snapshots(volume), err=True)
    print_problems([volume])


def _without_snapshots(volume: api.Volume) -> str:
    name = volume["Name"]
    if "Backup" not in volume:
        return f"{name} has no backups. To schedule them: pyswarm volume update --backup TARGET {name}"
    return f"To list earlier backups of this name: pyswarm volume backups --target {volume['Backup']['Target']} {name}"


def _searchable_targets(client: Client) -> list[str]:
    return sorted(target["Spec"]["Name"] for target in client.get(TARGETS))


def _list_stored_backups(client: Client, name: str, targets: Sequence[str], template: str, quiet: bool) -> bool:
    """List the backups on each target, and return whether there are any. Fail at the end if one cannot be read."""
    path = ApiPath[list[api.Snapshot]](f"{path_to(VOLUMES, name)}/backups")
    errors = []
    has_found = False
    for target in targets:
        try:
            snapshots = client.get(path, {"target": target})
        except ApiError as error:
            errors.append(error.message)
            continue
        if not snapshots:
            continue
        has_found = True
        _print_snapshots((item for item in snapshots if "At" in item), template, quiet)
        print_warnings(f"snapshot {item['ID']} on {target} is damaged" for item in snapshots if "At" not in item)
        if not quiet:
            print_text(f"To restore one: pyswarm volume restore {name} --target {target} --from SNAPSHOT", err=True)
    if errors:
        raise click.ClickException("\n".join(dict.fromkeys(errors)))
    return has_found


def _print_snapshots(snapshots: Iterable[api.Snapshot], template: str, quiet: bool) -> None:
    now = time.time()
    rows = [
        Row(
            ID=snapshot["ID"],
            Time=local_time(snapshot["At"]),
            Age=ago(snapshot["At"], now),
            Size=format_size(snapshot["Size"]),
            Note="; ".join(snapshot_notes(snapshot)),
        )
        for snapshot in sorted(snapshots, key=lambda snapshot: seconds_of(snapshot["At"]))
    ]
    print_listing(_BACKUPS, rows, template, quiet)
