"""`pyswarm events`: print events of the cluster and of this node's Docker Engine as they occur."""

import json
import time
from collections.abc import Iterator, Mapping
from datetime import datetime

import click

from core.clock import SECOND
from pyswarm.cli.output.printing import print_lines
from pyswarm.cli.output.template import NoValue, Template, Value, dump_json
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filter_option, filters_of, parse_moment
from pyswarm.cli.parsing.short_names import with_full_names
from pyswarm.client.connection import Client
from pyswarm.common import api

_FIELDS = {"Scope": "scope", "Time": "time", "TimeNano": "timeNano"}
"""Fields whose name in templates differs from their name in the API's JSON."""


@command("events", "Show events of the cluster and of this node, until interrupted.")
@filter_option
@click.option("--since", default="", help="Show events after a time: 2013-01-02T13:23:37Z, or 42m for 42 minutes ago.")
@click.option("--until", default="", help="Stop at this time. With 0s, show only past events.")
@click.option("--format", "template", default="", help="'json' or a Go template.")
@click.pass_obj
def events(client: Client, filters: tuple[tuple[str, str], ...], since: str, until: str, template: str) -> None:
    now = time.time()
    query = {
        "since": parse_moment("since", since, now),
        "until": parse_moment("until", until, now),
        "filters": filters_of(with_full_names(client, filters)),
    }
    parsed = Template(template) if template not in ("", "json") else None
    for line in _lines(client.stream("/events", query)):
        event: api.Event = json.loads(line)
        if template == "json":
            click.echo(dump_json(event, separators=(",", ":")))
        elif parsed is not None:
            click.echo(parsed.render(event, _field))
        else:
            print_lines([event_line(event)])


def event_line(event: api.Event) -> str:
    """Return a line like `2026-11-21T08:11:18.773188492+01:00 service update t65s9itzz22h (name=web)`.

    The time is in the local time zone.
    """
    seconds, fraction = divmod(event["timeNano"], SECOND)
    moment = datetime.fromtimestamp(seconds).astimezone()
    zone = "Z" if not moment.utcoffset() else f"{moment:%z}"[:3] + ":" + f"{moment:%z}"[3:]
    actor = event["Actor"]
    attributes = ", ".join(f"{key}={value}" for key, value in sorted(actor["Attributes"].items()))
    shown = f" ({attributes})" if attributes else ""
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{fraction:09}{zone} {event['Type']} {event['Action']} {actor['ID']}{shown}"


def _lines(chunks: Iterator[bytes]) -> Iterator[str]:
    rest = b""
    for chunk in chunks:
        *whole, rest = (rest + chunk).split(b"\n")
        yield from (line.decode() for line in whole)


def _field(parent: str, value: Mapping[str, Value], name: str) -> Value:
    return value.get(_FIELDS.get(name, name), NoValue())
