"""`stack rm`."""

import click

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.stack.flags import complete_stacks
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.removal import remove_stack
from pyswarm.client.errors import fail_if


@command("rm", "Remove one or more stacks.")
@click.argument("stacks", metavar="STACK [STACK...]", nargs=-1, required=True, shell_complete=complete_stacks)
@click.option("-d", "--detach", is_flag=True, help="Exit immediately instead of waiting until all tasks have stopped.")
@click.option(
    "--volumes", is_flag=True, help="Also delete the stack's named volumes with their data; no external ones."
)
@pass_waiting_client
def remove(client: Client, stacks: tuple[str, ...], detach: bool, volumes: bool) -> None:
    if detach and volumes:
        raise click.UsageError("--volumes must wait until the tasks have stopped: leave out --detach")
    fail_if([error for stack in stacks for error in remove_stack(client, stack, Console(), not detach, volumes)])
