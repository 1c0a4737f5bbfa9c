"""The flags of `stack deploy`. `stack plan` takes them too, so that both commands can run with the same arguments."""

from collections.abc import Callable
from typing import Any, TypeVar

import click

from pyswarm.cli.parsing.options import Choice
from pyswarm.client.deployment.waiting import wait_options

F = TypeVar("F", bound=Callable[..., Any])

_OPTIONS = (
    click.option("--prune", is_flag=True, help="Remove the stack's services that are no longer in the files."),
    click.option(
        "--resolve-image",
        type=Choice(["always", "changed", "never"]),
        default="always",
        show_default=True,
        help="Query the registry to resolve image digest and supported platforms.",
    ),
    click.option("--with-registry-auth", is_flag=True, help="Send registry authentication details to the nodes."),
    click.option(
        "-d/ ", "--detach/--no-detach", default=None, help="Exit immediately instead of waiting for the services."
    ),
    wait_options,
    click.option(
        "--rollback-on-failure",
        is_flag=True,
        help="Return to the earlier state if the services do not come up. Implies --detach=false.",
    ),
)


def deploy_options(command: F) -> F:
    for option in reversed(_OPTIONS):
        command = option(command)
    return command
