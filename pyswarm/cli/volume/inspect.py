"""`volume inspect`."""

import time
from collections.abc import Iterator
from functools import partial

import click

from core.units import format_duration, format_size
from pyswarm.cli.output.printing import aligned, inspect_each, label_lines
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import inspect_format_option, pretty_option
from pyswarm.cli.volume.calls import full_volume_name, read_volume, volumes_argument
from pyswarm.client.connection import Client
from pyswarm.client.formatting import ago, local_time
from pyswarm.client.texts.volumes import pause_of, readability_of, status_of
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api


@command("inspect", "Display detailed information on one or more volumes.")
@volumes_argument
@pretty_option
@inspect_format_option
@click.pass_obj
def inspect(client: Client, names: tuple[str, ...], pretty: bool, template: str) -> None:
    names = tuple(full_volume_name(client, name) for name in names)
    inspect_each(names, partial(read_volume, client), template, partial(pretty_volume, now=time.time()), pretty)


def pretty_volume(volume: api.Volume, now: float) -> Iterator[str]:
    """Yield the lines of --pretty."""
    yield f"Name:\t\t{volume['Name']}"
    yield f"Node:\t\t{volume['Hostname'] or '-'}"
    yield f"Status:\t\t{status_of(volume)}"
    yield f"Size:\t\t{format_size(volume['Size']) if volume['Size'] else '-'}"
    yield f"Services:\t{', '.join(volume['Services']) or '-'}"
    yield f"Placement:\t{volume['Placement']}"
    yield f"Created at:\t{local_time(volume['CreatedAt'])}"
    yield from label_lines("Labels:", volume["Labels"])
    if transfer := volume.get("Transfer"):
        yield from _transfer(transfer)
    if backup := volume.get("Backup"):
        yield "Backup:"
        yield f" Target:\t{backup['Target']}"
        yield from _runs(backup, now)
    if standby := volume.get("Standby"):
        yield "Standby:"
        yield f" Node:\t\t{standby['Hostname'] or '-'}"
        yield from _runs(standby, now)
    if volume["Copies"]:
        yield "Copies:"
        headings = (" NODE", "COPY", "KIND", "SIZE", "MADE", "EXPIRES")
        yield from aligned([headings, *map(_copy, volume["Copies"])])
    if volume["Problems"]:
        yield "Problems:"
        for problem in volume["Problems"]:
            yield f" - {problem}"


def _transfer(transfer: api.Transfer) -> Iterator[str]:
    yield f"Latest {transfer['Kind']}:"
    yield f" To:\t\t{transfer['Hostname'] or '-'}"
    yield f" Started at:\t{local_time(transfer['StartedAt'])}"
    yield f" Step:\t\t{transfer['Step']}"
    if "Waiting" in transfer:
        yield f" Waiting:\t{transfer['Waiting']}"
    if transfer["Total"]:
        yield f" Copied:\t{format_size(transfer['Copied'])} of {format_size(transfer['Total'])}"
    if transfer.get("Error"):
        yield f" Error:\t\t{transfer['Error']}"


def _runs(runs: api.Backup | api.Standby, now: float) -> Iterator[str]:
    if "Schedule" in runs:
        yield f" Schedule:\t{runs['Schedule']} ({runs['Timezone']})"
        yield f" Next run:\t{zoned_time(runs['NextAt'], runs['Timezone'])}"
    elif runs["Every"]:
        yield f" Every:\t\t{format_duration(runs['Every'])}"
    at = runs.get("DataAt")
    yield f" Newest copy:\t{f'{local_time(at)} ({ago(at, now).lower()})' if at else 'none yet'}"
    if pause := pause_of(runs):
        yield f" Last pause:\t{pause}"
    if "Apart" in runs:
        yield f" Copied apart:\t{', '.join(runs['Apart'])}"
    if "Check" in runs:
        yield f" Readable:\t{readability_of(runs['Check'])}"
    if runs["Running"]:
        yield f" Running since:\t{local_time(runs['StartedAt'])}"
    if "Waiting" in runs:
        yield f" Waiting:\t{runs['Waiting']}"
    if runs.get("Error"):
        yield f" Last error:\t{runs['Error']}"


def _copy(copy: api.VolumeCopy) -> tuple[str, ...]:
    times = (local_time(at) if at else "-" for at in (copy.get("At"), copy.get("ExpiresAt")))
    size = format_size(copy["Size"]) if copy["Size"] else "-"
    return f" {copy['Hostname']}", copy["ID"] or "-", copy["Kind"], size, *times
