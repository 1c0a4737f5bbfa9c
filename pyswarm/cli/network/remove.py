"""`network rm` and `network prune`."""

import click

from pyswarm.cli.network.show import networks_argument
from pyswarm.cli.output.printing import confirm
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.options import FILTER, filters_of
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import NOT_FOUND, ApiError, fail_if
from pyswarm.common import api

_INGRESS_WARNING = (
    "WARNING! Before removing the routing-mesh network, make sure all the nodes in your swarm run the same pyswarm "
    "version. Otherwise, removal may not be effective and functionality of newly created ingress networks will be "
    "impaired."
)
_PRUNE_WARNING = "WARNING! This will remove all custom networks not used by at least one container."


@command("rm", "Remove one or more networks.")
@networks_argument
@click.option("-f", "--force", is_flag=True, help="Do not error if the network does not exist.")
@click.pass_obj
def remove(client: Client, references: tuple[str, ...], force: bool) -> None:
    def delete(reference: str) -> None:
        path = path_to("/networks", reference)
        if _is_ingress(client, path) and not confirm(_INGRESS_WARNING):
            return
        try:
            client.delete(path)
        except ApiError as error:
            if force and error.status == NOT_FOUND:
                return
            raise
        click.echo(reference)

    fail_if(for_each(references, delete))


@command("prune", "Remove all unused networks.")
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@click.option(
    "--filter",
    "filters",
    type=FILTER,
    multiple=True,
    help="Remove only networks that match a filter, such as until=24h; repeatable.",
)
@click.pass_obj
def prune(client: Client, force: bool, filters: tuple[tuple[str, str], ...]) -> None:
    if not force and not confirm(_PRUNE_WARNING):
        return
    query = {"filters": filters_of(filters)} if filters else None
    deleted = client.post(ApiPath[api.PrunedNetworks]("/networks/prune"), query=query).get("NetworksDeleted")
    if deleted:
        click.echo("\n".join(["Deleted Networks:", *deleted, ""]))


def _is_ingress(client: Client, path: ApiPath[api.Network]) -> bool:
    """Return whether the network at `path` forwards published ports; False if the network does not exist."""
    try:
        return bool(client.get(path).get("Ingress"))
    except ApiError:
        return False
