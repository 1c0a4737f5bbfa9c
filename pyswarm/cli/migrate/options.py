"""What the commands of `migrate` share."""

from functools import wraps

import click

from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.client.connection import Client
from pyswarm.client.migration.clusters import connect


def pass_clusters(function: CommandFunction) -> CommandFunction:
    """Add the flag --engine to a command, and pass the `Clusters` as its first argument."""

    @click.option(
        "--engine", default="unix:///var/run/docker.sock", show_default=True, help="The Docker Engine's socket."
    )
    @click.pass_obj
    @wraps(function)
    def with_clusters(client: Client, /, engine: str, **arguments: FlagValue) -> None:
        function(connect(client, engine), **arguments)

    return with_clusters
