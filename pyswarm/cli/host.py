"""The flag `--host`: the socket of the daemon."""

import click

from pyswarm.common.socket_path import DEFAULT_SOCKET, HOST_VARIABLE

host_option = click.option(
    "-H",
    "--host",
    envvar=HOST_VARIABLE,
    default=f"unix://{DEFAULT_SOCKET}",
    metavar="unix://PATH",
    help=f"The daemon's socket (default: {HOST_VARIABLE} in the environment, or else unix://{DEFAULT_SOCKET}).",
)
