"""The flag `--host`: the socket of the daemon."""

import click

from pyswarm.daemon.node.config import DEFAULT_SOCKET

ENVIRONMENT = "PYSWARM_HOST"

host_option = click.option(
    "-H",
    "--host",
    envvar=ENVIRONMENT,
    default=f"unix://{DEFAULT_SOCKET}",
    metavar="unix://PATH",
    help=f"The daemon's socket (default: {ENVIRONMENT} in the environment, or else unix://{DEFAULT_SOCKET}).",
)
