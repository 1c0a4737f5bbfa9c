"""`stack rollback`."""

import click

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.service.flags import detach_option, leave_data_option
from pyswarm.cli.stack.flags import (
    accept_errors_option,
    complete_stacks,
    default_stack,
    is_until_live,
    message_option,
    until_live_option,
    wait_options,
)
from pyswarm.cli.stack.plan import show_values_option
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import with_cluster_settings
from pyswarm.client.deployment.rollback import roll_back_stack
from pyswarm.client.lookups import services_by_name


@command("rollback", "Return the stack's services to RELEASE, or to their state before the last `stack deploy`.")
@click.argument("stack", required=False, shell_complete=complete_stacks)
@click.argument("release", required=False, type=click.IntRange(1, 2**31))
@click.option("--run-jobs", is_flag=True, help="Also roll back migrations and jobs, which runs them again.")
@click.option("--with-registry-auth", is_flag=True, help="Send registry authentication details to the nodes.")
@leave_data_option
@accept_errors_option
@message_option
@detach_option
@until_live_option
@wait_options
@show_values_option
@pass_waiting_client
def rollback(client: Client, /, stack: str | None, release: int | None, **given: FlagValue) -> None:
    console = Console(given["quiet"])
    options = DeployOptions(
        with_registry_auth=given["with_registry_auth"],
        wait=not given["detach"],
        until_live=is_until_live(given),
        timeout=given["timeout"],
        rollback_on_failure=False,
        accept_errors=given["accept_errors"],
        message=given["message"],
        leave_data=given["leave_data"],
    )
    options = with_cluster_settings(client, options, console)
    if stack and release is None and stack.isdecimal() and int(stack) and not services_by_name(client, stack):
        release, stack = int(stack), None
    stack = default_stack({}) if stack is None else stack
    roll_back_stack(client, stack, options, console, release, given["run_jobs"], given["show_values"])
    if given["detach"]:
        print_problems_of(client, services_by_name(client, stack).values())
