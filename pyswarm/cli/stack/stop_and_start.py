"""`stack stop` and `stack start`."""

import click

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import POSITIVE_DURATION
from pyswarm.cli.service.flags import detach_option, quiet_progress_option
from pyswarm.cli.stack.flags import wait_options
from pyswarm.cli.stack.selection import SELECTION_HELP, select, selection_argument
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.stop_and_start import start_stack, stop_stack


@command(
    "stop",
    "Stop the stack's services, each after those that depend on it. Settings, replicas and data stay until `pyswarm "
    "start` or `pyswarm deploy` starts them again." + SELECTION_HELP,
)
@selection_argument
@detach_option
@click.option(
    "--timeout",
    type=POSITIVE_DURATION,
    help="Fail if the tasks have not ended within this time. Each task still gets its stop_grace_period.",
)
@quiet_progress_option
@pass_waiting_client
def stop(client: Client, /, names: tuple[str, ...], **given: FlagValue) -> None:
    selection = select(client, names)
    selection.require_services()
    options = DeployOptions(wait=not given["detach"], timeout=given["timeout"])
    stop_stack(client, selection.stack, selection.names, options, Console(given["quiet"]))


@command(
    "start",
    "Start stopped services, each after those on which it depends. No finished migration runs again, and changes in "
    "the files need `pyswarm deploy`." + SELECTION_HELP,
)
@selection_argument
@detach_option
@wait_options
@pass_waiting_client
def start(client: Client, /, names: tuple[str, ...], **given: FlagValue) -> None:
    selection = select(client, names)
    selection.require_services()
    options = DeployOptions(wait=not given["detach"], timeout=given["timeout"])
    start_stack(client, selection.stack, selection.names, options, Console(given["quiet"]))
