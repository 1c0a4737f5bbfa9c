"""Looks up nodes, networks and the objects of a stack."""

from collections.abc import Mapping, Sequence
from typing import Literal, overload

from core.settings.labels import STACK
from core.settings.sidecars import SIDECAR_OF
from core.settings.stacks import full_name
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import FORBIDDEN, ApiError, OperationFailed
from pyswarm.client.reads import Read
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.common.node_networks import NODE_NETWORKS, network_id

Supporting = Literal["secrets", "configs", "networks"]
"""The collections of a stack's objects besides its services."""


def manager_address(client: Client) -> str:
    """Return the address at which nodes join the manager that `client` uses."""
    swarm = client.get("/info")["Swarm"]
    own = [manager["Addr"] for manager in swarm["RemoteManagers"] or () if manager["NodeID"] == swarm["NodeID"]]
    return own[0] if own else swarm["NodeAddr"]


def resolve_node(client: Client, reference: str) -> str:
    """Return the id of the daemon's node for `self`, and any other reference unchanged."""
    return client.get("/info")["Swarm"]["NodeID"] if reference == "self" else reference


def network_names(client: Client) -> dict[str, str]:
    """Return the names of the networks. The keys are the IDs with which services refer to the networks."""
    names = {network["Id"]: network["Name"] for network in client.get("/networks")}
    # Services refer to `bridge` and `host` by ids that are the same on all nodes. `/networks` lists other ids for these
    # two networks: the ids in the node's engine.
    return names | {network_id(name): name for name in NODE_NETWORKS}


def no_such_service(client: Client, reference: str, noun: str = "service") -> str:
    """Return the error for an unknown service, with a suggestion."""
    meant = full_name_of(client, reference)
    return f"no such {noun}: {reference}" + (f"; did you mean {meant}?" if meant else "")


def full_name_of(client: Client, key: str) -> str:
    return full_name(key, (service["Spec"]["Name"] for service in client.get("/services")))


def filters_for(stack: str) -> dict[str, dict[str, bool]]:
    return {"label": {f"{STACK}={stack}": True}}


@overload
def objects_of(client: Client, collection: Literal["services"], stack: str) -> list[api.Service]: ...
@overload
def objects_of(client: Client, collection: Literal["tasks"], stack: str) -> list[api.Task]: ...
@overload
def objects_of(client: Client, collection: Literal["networks"], stack: str) -> list[api.Network]: ...
@overload
def objects_of(client: Client, collection: Literal["configs"], stack: str) -> list[api.Secret]: ...
@overload
def objects_of(client: Client, collection: Supporting, stack: str) -> Sequence[api.Secret | api.Network]: ...
def objects_of(client: Client, collection: str, stack: str) -> object:
    return client.ask(objects_read(collection, stack))


def objects_read(collection: str, stack: str) -> Read[object]:
    return Read(f"/{collection}", {"filters": filters_for(stack)})


def services_of(client: Client, stack: str) -> list[api.Service]:
    """Return the stack's services. Raise OperationFailed if there are none."""
    found = objects_of(client, "services", stack)
    if not found:
        raise OperationFailed(f"nothing found in stack: {stack}")
    return found


def services_by_name(client: Client, stack: str) -> dict[str, api.Service]:
    return {service["Spec"]["Name"]: service for service in objects_of(client, "services", stack)}


def specs_of(services: Mapping[str, api.Service]) -> dict[str, api.ServiceSpec]:
    return {name: service["Spec"] for name, service in services.items()}


def sidecars_of(client: Client, main: str) -> list[str]:
    """Return the names of the sidecars of the service called `main`, sorted."""
    found = client.get("/services", {"filters": {"label": {SIDECAR_OF: True}}})
    return sorted(name_of(service) for service in found if main_of(service["Spec"]).lower() == main.lower())


def name_of(item: api.Service | api.Secret | api.Network) -> str:
    """Return the name of a service, network, secret or config."""
    return item["Spec"]["Name"] if "Spec" in item else item["Name"]


def require_own(client: Client, stack: str, intent: str) -> None:
    """Raise ApiError if the user may not change this stack. Nothing is changed.

    The daemon hides other teams' objects, so a command would otherwise take them for missing. `intent` names
    a refusal in the audit trail: `deploy`, `remove`, `run` or `dry-run`.
    """
    if client.is_admin:
        return
    try:
        client.ask(ownership_read(stack, intent))
    except ApiError as error:
        if error.status == FORBIDDEN:  # other errors are about the empty release
            raise


def ownership_read(stack: str, intent: str) -> Read[object]:
    return Read(f"{path_to('/pyswarm/stacks', stack)}/releases", {"dryRun": True, "intent": intent}, body={})
