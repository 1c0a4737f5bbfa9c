"""Looks up the paths on the nodes that services mount."""

from collections.abc import Sequence

from pyswarm.client.connection import Client, Json
from pyswarm.client.errors import unless_not_found

PATHS = "/pyswarm/paths"


def stored_paths(client: Client, with_nodes: bool = False) -> list[Json] | None:
    """Return the paths that the cluster keeps track of; None if the daemon has an earlier version."""
    found: list[Json] | None = unless_not_found(client.get, PATHS, {"nodes": with_nodes})
    return found


def folders_used_by(client: Client, services: Sequence[Json]) -> list[Json]:
    """Return the paths with a home that the services mount."""
    specs = (service["Spec"] for service in services)
    names = {spec["Name"] for spec in specs if spec["TaskTemplate"]["ContainerSpec"].get("Mounts")}
    stored = stored_paths(client) if names else None
    return [path for path in stored or () if path["Hostname"] and not names.isdisjoint(path["Services"])]
