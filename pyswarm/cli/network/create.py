"""`network create`."""

from itertools import chain

import click

from pyswarm.cli.network.ipam import subnet_configs
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import LABEL, LIST, Switch, mapping
from pyswarm.client.connection import ApiPath, Client
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none


@command("create", "Create a network. In an overlay network, tasks on different nodes can reach each other.")
@click.argument("name", metavar="NETWORK")
@click.option(
    "-d", "--driver", default="overlay", show_default=True, help="Driver: overlay, or a driver of this node's engine."
)
@click.option(
    "-o", "--opt", multiple=True, help="Driver options, like encrypted or com.docker.network.driver.mtu=1400."
)
@click.option("--label", multiple=True, type=LABEL, help="Labels of the network, like key=value.")
@click.option("--attachable", is_flag=True, help="Also accept containers that belong to no service.")
@click.option("--internal", is_flag=True, help="Restrict external access to the network.")
@click.option("--ingress", is_flag=True, help="Create the network that forwards published ports.")
@click.option("--scope", default="", help="Scope of the network: swarm or local.")
@click.option("--subnet", multiple=True, type=LIST, help="Address range, like 10.0.9.0/24 (default: a free one).")
@click.option("--gateway", multiple=True, type=LIST, help="Gateway of a subnet (default: its first address).")
@click.option("--ip-range", multiple=True, type=LIST, help="Part of a subnet from which containers get addresses.")
@click.option("--aux-address", multiple=True, help="Address that no container gets, like router=10.0.9.5.")
@click.option("--ipv4", cls=Switch, help="Assign IPv4 addresses.")
@click.option("--ipv6", cls=Switch, help="Assign IPv6 addresses.")
@click.option("--ipam-driver", default="default", show_default=True, help="Driver that assigns addresses.")
@click.option("--ipam-opt", multiple=True, help="Options of the driver that assigns addresses.")
@click.pass_obj
def create(client: Client, /, name: str, **given: FlagValue) -> None:
    created = client.post(ApiPath[api.CreatedNetwork]("/networks/create"), _request(name, given))
    if created.get("Warning"):
        print_text(created["Warning"], err=True)
    click.echo(created["Id"])


def _request(name: str, given: dict[str, FlagValue]) -> api.NetworkSpec:
    """Return the API's request for the flags in `given`. Raises InvalidArgument."""
    subnets, ranges, gateways = (list(chain(*given[flag])) for flag in ("subnet", "ip_range", "gateway"))
    configs = subnet_configs(subnets, ranges, gateways, mapping(given["aux_address"]))
    return {
        "Name": name,
        "Driver": given["driver"],
        "Options": mapping(given["opt"]),
        "Labels": mapping(given["label"]),
        "Scope": given["scope"],
        "Internal": given["internal"],
        "Attachable": given["attachable"],
        "Ingress": given["ingress"],
        "IPAM": {"Driver": given["ipam_driver"], "Options": mapping(given["ipam_opt"]), "Config": configs},
        **omit_none(EnableIPv4=given["ipv4"], EnableIPv6=given["ipv6"]),
    }
