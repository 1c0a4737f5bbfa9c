"""Looks up nodes, networks and the objects of a stack."""

from collections.abc import Mapping

from core.settings.labels import STACK
from core.settings.sidecars import SIDECAR_OF
from pyswarm.client.connection import Client, Json
from pyswarm.client.errors import OperationFailed
from pyswarm.client.workloads import main_of


def manager_address(client: Client) -> str:
    """Return the address at which nodes join the manager that `client` uses."""
    swarm = client.get("/info")["Swarm"]
    own = [manager["Addr"] for manager in swarm["RemoteManagers"] if manager["NodeID"] == swarm["NodeID"]]
    return str(own[0] if own else swarm["NodeAddr"])


def resolve_node(client: Client, reference: str) -> str:
    """Return the id of the daemon's node for `self`, and any other reference unchanged."""
    return str(client.get("/info")["Swarm"]["NodeID"]) if reference == "self" else reference


def network_names(client: Client) -> dict[str, str]:
    """Return the names of the networks. The keys are the IDs with which services refer to the networks."""
    names = {network["Id"]: network["Name"] for network in client.get("/networks")}
    # Services refer to `bridge` and `host` by ids that are the same on all nodes. `/networks` lists other ids for these
    # two networks: the ids in the node's engine.
    return names | {client.get(f"/networks/{name}", {"scope": "swarm"})["Id"]: name for name in ("bridge", "host")}


def no_such_service(client: Client, reference: str, noun: str = "service") -> str:
    """Return the error for an unknown service, with a suggestion. Stacks prefix a key, and replace its dots."""
    key, names = reference.replace(".", "-"), (service["Spec"]["Name"] for service in client.get("/services"))
    similar = sorted(name for name in names if name == key or name.endswith(f"_{key}"))
    return f"no such {noun}: {reference}" + (f"; did you mean {similar[0]}?" if similar else "")


def filters_for(stack: str) -> dict[str, dict[str, bool]]:
    return {"label": {f"{STACK}={stack}": True}}


def objects_of(client: Client, collection: str, stack: str) -> list[Json]:
    """Return the stack's objects. `collection` is `services`, `tasks`, `networks`, `secrets` or `configs`."""
    found: list[Json] = client.get(f"/{collection}", {"filters": filters_for(stack)})
    return found


def services_of(client: Client, stack: str) -> list[Json]:
    """Return the stack's services. Raise OperationFailed if there are none."""
    found = objects_of(client, "services", stack)
    if not found:
        raise OperationFailed(f"nothing found in stack: {stack}")
    return found


def services_by_name(client: Client, stack: str) -> dict[str, Json]:
    return {service["Spec"]["Name"]: service for service in objects_of(client, "services", stack)}


def specs_of(services: Mapping[str, Json]) -> dict[str, Json]:
    return {name: service["Spec"] for name, service in services.items()}


def sidecars_of(client: Client, main: str) -> list[str]:
    """Return the names of the sidecars of the service called `main`, sorted."""
    found = client.get("/services", {"filters": {"label": {SIDECAR_OF: True}}})
    return sorted(name_of(service) for service in found if main_of(service["Spec"]).lower() == main.lower())


def name_of(item: Json) -> str:
    """Return the name of a service, network, secret or config."""
    return str(item.get("Name") or item["Spec"]["Name"])
