"""Flags of the commands that make a host a node."""

from pathlib import Path

import click

from core.executors import DOCKER, NATIVE
from pyswarm.cli.parsing.options import Choice

DEFAULT_LISTEN = "0.0.0.0:2377"

advertise_option = click.option(
    "--advertise-addr",
    default="",
    metavar="ADDR|IFACE[:PORT]",
    help="The address that other nodes connect to (default: the address of the only network interface, or "
    "else the one that reaches the manager, or that SSH has used).",
)
listen_option = click.option(
    "--listen-addr",
    default=DEFAULT_LISTEN,
    show_default=True,
    metavar="ADDR:PORT",
    help="The address on which a manager listens. Beside Docker Swarm, the default port is 2387.",
)
data_path_option = click.option(
    "--data-path-addr",
    default="",
    metavar="ADDR|IFACE",
    help="The address to which other nodes send the packets of overlay networks (default: the advertised address).",
)
availability_option = click.option(
    "--availability", type=Choice(["active", "pause", "drain"]), default="active", show_default=True
)
executor_option = click.option(
    "--executor",
    type=Choice([DOCKER, NATIVE]),
    help="Run the node's tasks on the Docker Engine, or without an engine (default: the host's last executor, or else "
    "docker).",
)
package_option = click.option(
    "--package",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Install this Debian package of pyswarm through SSH (default: this command's own version).",
)
packages_option = click.option(
    "--package",
    "packages",
    type=click.Path(path_type=Path),
    metavar="FILE",
    multiple=True,
    help="Install this Debian package of pyswarm through SSH (default: this command's own version). "
    "Repeat it for hosts of several architectures.",
)
