"""`stack logs`."""

import click

from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.service.logs import log_flags, print_logs, replicas_of
from pyswarm.cli.stack.flags import stack_argument
from pyswarm.client.connection import Client
from pyswarm.client.lookups import filters_for, services_of


@command("logs", "Fetch the logs of all services in the stack, sorted by time.")
@stack_argument
@log_flags
@click.pass_obj
def logs(client: Client, /, stack: str, **given: FlagValue) -> None:
    slots = max(replicas_of(service) for service in services_of(client, stack))
    print_logs(client, "/pyswarm/services/logs", slots, given, query={"filters": filters_for(stack)})
