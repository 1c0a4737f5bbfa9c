"""`network connect` and `network disconnect`."""

from collections.abc import Iterable
from itertools import chain

import click

from core.errors import InvalidArgument
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.completion import complete_containers, complete_networks
from pyswarm.cli.parsing.options import LIST, NUMBER, Parsed
from pyswarm.client.connection import Client, path_to


def parse_link(text: str) -> str:
    """Return `CONTAINER` or `CONTAINER:ALIAS` unchanged. Raises InvalidArgument for other texts."""
    name, separator, alias = text.partition(":")
    if not name or ":" in alias or (separator and not alias):
        raise InvalidArgument(f"bad format for links: {text}: write it like CONTAINER or CONTAINER:ALIAS")
    return text


def driver_options(texts: Iterable[str]) -> dict[str, str]:
    """Parse `KEY=VALUE` texts. Raises InvalidArgument."""
    options = {}
    for text in texts:
        name, separator, value = text.partition("=")
        if not separator or not name.strip():
            raise InvalidArgument(f"invalid driver option {text!r}: write it like key=value")
        options[name.strip()] = value.strip()
    return options


network_argument = click.argument("network", shell_complete=complete_networks)
container_argument = click.argument("container", shell_complete=complete_containers)


@command("connect", "Connect a container of this node to a network. The container also stays in its other networks.")
@network_argument
@container_argument
@click.option("--alias", multiple=True, type=LIST, help="Another name of the container in this network.")
@click.option("--driver-opt", multiple=True, help="Driver options, like key=value.")
@click.option("--gw-priority", type=NUMBER, help="Priority of this network; the highest gives the default gateway.")
@click.option("--ip", default="", help="IPv4 address of the container, like 10.0.9.5.")
@click.option("--ip6", default="", help="IPv6 address of the container, like 2001:db8::33.")
@click.option("--link", multiple=True, type=Parsed("link", parse_link), help="Add a link to another container.")
@click.option("--link-local-ip", multiple=True, type=LIST, help="Add a link-local address for the container.")
@click.pass_obj
def connect(client: Client, /, network: str, container: str, **given: FlagValue) -> None:
    addresses = {
        "IPv4Address": given["ip"],
        "IPv6Address": given["ip6"],
        "LinkLocalIPs": list(chain(*given["link_local_ip"])),
    }
    endpoint = {
        "IPAMConfig": {field: value for field, value in addresses.items() if value},
        "Aliases": list(chain(*given["alias"])),
        "Links": list(given["link"]),
        "DriverOpts": driver_options(given["driver_opt"]),
        "GwPriority": given["gw_priority"] or 0,
    }
    client.post(f"{path_to('/networks', network)}/connect", {"Container": container, "EndpointConfig": endpoint})


@command("disconnect", "Disconnect a container of this node from a network.")
@network_argument
@container_argument
@click.option("-f", "--force", is_flag=True, help="Disconnect the container even if it does not exist any more.")
@click.pass_obj
def disconnect(client: Client, network: str, container: str, force: bool) -> None:
    client.post(f"{path_to('/networks', network)}/disconnect", {"Container": container, "Force": force})
