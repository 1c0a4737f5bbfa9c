"""`pyswarm system dial-stdio`: connects standard input and output to the daemon."""

import click

from pyswarm.cli.parsing.commands import command
from pyswarm.cli.task.terminal import exchange
from pyswarm.client.connection import Client
from pyswarm.client.two_way import RawStream


@command(
    "dial-stdio",
    "Connect standard input and output to the daemon's socket. Remote clients run this through SSH if the server "
    "forbids forwarding.",
)
@click.pass_obj
def dial_stdio(client: Client) -> None:
    connection = client.open_raw()
    exchange(RawStream(connection, connection.makefile("rb")), is_interactive=True, is_framed=False)
