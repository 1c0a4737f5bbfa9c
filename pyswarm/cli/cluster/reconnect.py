"""`pyswarm reconnect`: new addresses for a node that is in a cluster."""

import click

from pyswarm.cli.output.printing import print_warnings
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.host import require_one_node
from pyswarm.client.connection import ApiPath, Client
from pyswarm.common import api


@command(
    "reconnect",
    "Tell this node the new addresses of the managers, or change its own. The node keeps its id, its tasks and its "
    "volumes. Addresses of managers may be given before they are valid.",
)
@click.argument("managers", metavar="[HOST[:PORT]...]", nargs=-1)
@click.option("--advertise-addr", metavar="ADDR|IFACE[:PORT]", help="The new address that other nodes connect to.")
@click.option("--listen-addr", metavar="ADDR[:PORT]", help="The new address on which a manager listens.")
@click.option(
    "--data-path-addr",
    metavar="ADDR|IFACE",
    help="The new address for the packets of overlay networks; '' for the advertised address.",
)
@click.pass_obj
def reconnect(
    client: Client,
    managers: tuple[str, ...],
    advertise_addr: str | None,
    listen_addr: str | None,
    data_path_addr: str | None,
) -> None:
    require_one_node(client, "reconnect")
    own = {"AdvertiseAddr": advertise_addr, "ListenAddr": listen_addr, "DataPathAddr": data_path_addr}
    request = {"RemoteAddrs": list(managers), **{key: value for key, value in own.items() if value is not None}}
    warnings = client.post(ApiPath[api.Warnings]("/pyswarm/reconnect"), request).get("Warnings") or []
    click.echo("The addresses are saved." if warnings else "The addresses are saved, and this node is connected.")
    print_warnings(warnings)
