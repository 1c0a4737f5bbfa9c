"""`stack rollback`."""

import click

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.service.flags import detach_option
from pyswarm.cli.stack.flags import stack_argument, wait_options
from pyswarm.cli.stack.plan import show_values_option
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client
from pyswarm.client.deployment.direct.rollback import roll_back_stack
from pyswarm.client.lookups import services_by_name


@command("rollback", "Return all services of the stack to their state before the last `stack deploy`.")
@stack_argument
@click.option("--with-registry-auth", is_flag=True, help="Send registry authentication details to the nodes.")
@detach_option
@wait_options
@show_values_option
@click.pass_obj
def rollback(
    client: Client,
    stack: str,
    with_registry_auth: bool,
    detach: bool,
    timeout: int | None,
    quiet: bool,
    show_values: bool,
) -> None:
    roll_back_stack(client, stack, Console(quiet), with_registry_auth, not detach, timeout, show_values)
    if detach:
        print_problems_of(client, services_by_name(client, stack).values())
