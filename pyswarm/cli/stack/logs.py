"""`stack logs`."""

import click

from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.service.logs import log_flags, print_logs, replicas_of
from pyswarm.cli.stack.selection import SELECTION_HELP, select, selection_argument
from pyswarm.client.connection import Client

_HELP = "Fetch the logs of the stack's services, sorted by time. --tail counts the lines of each replica."


@command("logs", _HELP + SELECTION_HELP)
@selection_argument
@log_flags
@click.pass_obj
def logs(client: Client, /, names: tuple[str, ...], **given: FlagValue) -> None:
    selection = select(client, names)
    selection.require_services()
    slots = max(map(replicas_of, selection.services))
    query = {"filters": selection.filters, "tail_by_replica": True}
    print_logs(client, "/pyswarm/services/logs", slots, given, query=query)
