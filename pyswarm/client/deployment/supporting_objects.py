"""Creates the networks, secrets and configs that `stack run` needs."""

from collections.abc import Sequence

from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.deployment.desired import DesiredStack, add_ids
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.lookups import objects_of
from pyswarm.common import api
from pyswarm.common.references import NOUNS


def create_objects(client: Client, desired: DesiredStack, reporter: Reporter) -> None:
    """Create the networks, secrets and configs. Add the ids of the secrets and configs to the services."""
    _create_networks(client, desired, reporter)
    ids = {noun: _write_files(client, noun, desired.files[noun], reporter) for noun in NOUNS}
    for service in desired.services:
        add_ids(service, lambda noun, item: ids[noun][item])


def _create_networks(client: Client, desired: DesiredStack, reporter: Reporter) -> None:
    existing = {network["Name"] for network in objects_of(client, "networks", desired.name)}
    for network in desired.networks:
        if network["Name"] not in existing:
            reporter.info(f"Creating network {network['Name']}")
            client.post("/networks/create", network)


def _write_files(client: Client, noun: str, bodies: Sequence[api.SecretSpec], reporter: Reporter) -> dict[str, str]:
    """Create the secrets or configs, or new versions of them if their data has changed.

    The services keep the old versions. Return the IDs of all secrets or configs in the cluster, by name.
    """
    ids = {item["Spec"]["Name"]: item["ID"] for item in client.get(files_path(noun))}
    for body in bodies:
        name = body["Name"]
        if name not in ids:
            reporter.info(f"Creating {noun} {name}")
            ids[name] = client.post(ApiPath[api.Created](f"/{noun}s/create"), body)["ID"]
            continue
        before, new = ids[name], {"Data": body["Data"], "KeepServices": True}
        ids[name] = client.post(ApiPath[api.Created](f"/pyswarm{path_to(files_path(noun), name)}/versions"), new)["ID"]
        if ids[name] != before:
            reporter.info(f"Updating {noun} {name}")
    return ids
