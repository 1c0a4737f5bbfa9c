"""Waits until nodes and services are healthy again after a restart or reboot."""

from collections.abc import Collection
from functools import partial

from pyswarm.cli.node.change import read_node
from pyswarm.cli.node.logins import hostname
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.retry import wait_until
from pyswarm.common import api


def why_not_ready(node: api.Node) -> str:
    if (state := node["Status"]["State"]) != "ready":
        return f"{hostname(node)} is {state}"
    is_reachable = (node.get("ManagerStatus") or {}).get("Reachability", "reachable") == "reachable"
    return "" if is_reachable else f"the manager {hostname(node)} cannot be reached"


def why_not_registered(client: Client, node_id: str, version: str) -> str:
    """Return why the leader does not know the node as a healthy one of this version; empty if it does."""
    node = read_node(client, node_id)
    is_registered = node["Description"].get("PyswarmVersion") == version
    return why_not_ready(node) if is_registered else "it has not connected to the leader"


def unlock_key_of(client: Client) -> str:
    return client.get(ApiPath[api.UnlockKey]("/swarm/unlockkey"))["UnlockKey"]


def complete_services(client: Client) -> dict[str, int]:
    """Return the replicas of the services that have all their tasks, by name; 0 for global ones. Jobs are left out."""
    found = {}
    for service in client.get("/services", {"status": True}):
        mode, counts = service["Spec"]["Mode"], service["ServiceStatus"]
        if mode.keys() & {"Replicated", "Global"} and counts["RunningTasks"] >= counts["DesiredTasks"]:
            found[service["Spec"]["Name"]] = counts["DesiredTasks"] if "Replicated" in mode else 0
    return found


def wait_for_services(client: Client, names: Collection[str]) -> None:
    """Wait until those of the services that still exist have all their tasks. Raises OperationFailed."""
    wait_until("not all services are back", partial(_why_incomplete, client, names))


def _why_incomplete(client: Client, names: Collection[str]) -> str:
    present = {service["Spec"]["Name"] for service in client.get("/services")}
    missing = sorted(present.intersection(names) - complete_services(client).keys())
    return f"{', '.join(missing)} had all tasks before" if missing else ""
