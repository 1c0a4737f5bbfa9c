"""--network, --network-add and --network-rm of services."""

from collections.abc import Sequence

import click

from core.errors import InvalidArgument
from pyswarm.cli.parsing.options import Parsed
from pyswarm.cli.service.change import removed_nothing
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import NOT_FOUND, ApiError
from pyswarm.client.inputs.fields import fields
from pyswarm.common import api

_EXAMPLE = "write it like backend or name=backend,alias=db"


def parse_network(text: str) -> api.NetworkReference:
    """Parse `NAME` or `name=NAME,alias=NAME,ip=ADDRESS,driver-opt=KEY=VALUE`. Raises InvalidArgument."""
    if "=" not in text:
        return {"Target": text}
    network: api.NetworkReference = {"Target": ""}
    for key, value in fields(text.lower()):
        if key == "name":
            network["Target"] = value.strip()
        elif key == "alias":
            network.setdefault("Aliases", []).append(value.strip())
        elif key == "ip":
            network["IPv4Address"] = value.strip()
        elif key == "driver-opt" and "=" in value:
            option, _, setting = value.partition("=")
            network.setdefault("DriverOpts", {})[option.strip()] = setting.strip()
        else:
            raise InvalidArgument(f"invalid field {key}: {_EXAMPLE}")
    if not network["Target"]:
        raise InvalidArgument(f"network name/id is not specified: {_EXAMPLE}")
    return network


NETWORK = Parsed("network", parse_network)


def attached_networks(spec: api.ServiceSpec) -> list[api.NetworkReference]:
    """Return the networks of a service. Some clients set them outside the task template."""
    return spec["TaskTemplate"].get("Networks") or spec.get("Networks") or []


def change_networks(
    client: Client, spec: api.ServiceSpec, add: Sequence[api.NetworkReference], remove: Sequence[str]
) -> list[str]:
    """Change the networks in a service's spec.

    Return a warning for each network in `remove` that the spec does not have.

    Raises click.ClickException if an added network is already attached, and ApiError if a network does not exist.
    """
    if not (add or remove):
        return []
    attached = attached_networks(spec)
    removed = {name: _id_of(client, name) for name in remove}
    before = {network["Target"] for network in attached}
    kept = [network for network in attached if network["Target"] not in removed.values()]
    for network in add:
        identifier = _id_of(client, network["Target"])
        if any(other["Target"] == identifier for other in kept):
            raise click.ClickException(f"service is already attached to network {network['Target']}")
        kept.append({**network, "Target": identifier})
    spec.pop("Networks", None)
    spec["TaskTemplate"]["Networks"] = sorted(kept, key=lambda network: network["Target"])
    return [removed_nothing("--network-rm", name) for name, identifier in removed.items() if identifier not in before]


def network_names(client: Client, spec: api.ServiceSpec) -> list[str]:
    """Return the names of the networks in a service's spec, which has only their ids.

    A network that does not exist any more is shown by its id, as in Docker's command.
    """
    names: list[str] = []
    for network in attached_networks(spec):
        try:
            names.append(str(_network(client, network["Target"])["Name"]))
        except ApiError as error:
            if error.status != NOT_FOUND:
                raise
            names.append(network["Target"])
    return names


def _id_of(client: Client, name: str) -> str:
    return str(_network(client, name)["Id"])


def _network(client: Client, reference: str) -> api.Network:
    return client.get(path_to("/networks", reference), {"scope": "swarm"})
