"""`service history`: what happened to a service, in order."""

import time
from datetime import datetime

import click

from pyswarm.cli.output.printing import aligned, print_lines, print_text
from pyswarm.cli.output.template import dump_json
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import parse_moment
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.cli.service.arguments import service_argument
from pyswarm.cli.service.explain import explain_format_option
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api


@command("history", "Show what happened to a service: changes, failed tasks, lost nodes, volumes.")
@service_argument
@click.option("--since", default="1h", show_default=True, help="Begin at a time (2013-01-02T13:23:37Z) or age (42m).")
@explain_format_option
@click.pass_obj
def history(client: Client, service: str, since: str, shown_as: str) -> None:
    query = {"since": parse_moment("since", since, time.time())}
    service = full_name(client, service)
    found = client.get(ApiPath[api.History](path_to("/pyswarm/services", service) + "/history"), query)
    if shown_as == "json":
        click.echo(dump_json(found, indent=4))
        return
    if "CompleteSince" in found:
        print_text(f"This manager no longer has all events before {_local(found['CompleteSince'])}.\n")
    if not found["Events"]:
        print_text(f"Nothing happened to {service} in this time.")
        return
    print_lines(aligned([("TIME", "EVENT", "DETAILS"), *map(_row, found["Events"])]))


def _row(event: api.HistoryEntry) -> tuple[str, str, str]:
    first, last = _local(event["Time"]), _local(event["LastTime"])
    day = first.partition(" ")[0]
    until = f" - {last.removeprefix(day).lstrip()}" if last != first else ""
    return first + until, event["Event"], event["Details"]


def _local(text: str) -> str:
    """Return a time of the API in the local time zone, in whole seconds."""
    return f"{datetime.fromtimestamp(seconds_of(text)):%Y-%m-%d %H:%M:%S}"
