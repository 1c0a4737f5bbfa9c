"""`volume ls` and `volume backups`."""

import time

import click

from core.units import format_size
from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filter_option, filters_of, format_option, quiet_option
from pyswarm.cli.volume.calls import print_problems, read_volume, volume_argument
from pyswarm.client.connection import Client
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
    found = client.get(VOLUMES, {"filters": filters_of(filters), "all": everything})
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


@command("backups", "List the newest backups of a volume, oldest first.")
@volume_argument
@format_option
@quiet_option
@click.pass_obj
def list_backups(client: Client, name: str, template: str, quiet: bool) -> None:
    volume, now = read_volume(client, name), time.time()
    rows = [
        Row(
            ID=snapshot["ID"],
            Time=local_time(snapshot["At"]),
            Age=ago(snapshot["At"], now),
            Size=format_size(snapshot["Size"]),
            Note="; ".join(snapshot_notes(snapshot)),
        )
        for snapshot in sorted(volume["Snapshots"], key=lambda snapshot: seconds_of(snapshot["At"]))
    ]
    print_listing(_BACKUPS, rows, template, quiet)
    if quiet:
        return
    if not rows and not volume.get("Backup"):
        print_text(f"{name} has no backups. To schedule them: pyswarm volume update --backup TARGET {name}", err=True)
    elif not rows:
        print_text(f"Earlier backups in the repository of {name} are listed after its next backup.", err=True)
    print_problems([volume])
