"""Looks up the paths on the nodes that services mount."""

from collections.abc import Sequence

from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.reads import Read
from pyswarm.common import api

PATHS = ApiPath[list[api.HostPath]]("/pyswarm/paths")


def stored_paths(client: Client, with_nodes: bool = False) -> list[api.HostPath]:
    """Return the paths that the cluster keeps track of."""
    return client.ask(paths_read(with_nodes))


def paths_read(with_nodes: bool = False) -> Read[list[api.HostPath]]:
    return Read(PATHS, {"nodes": with_nodes})


def folders_used_by(client: Client, services: Sequence[api.Service]) -> list[api.HostPath]:
    """Return the paths with a home that the services mount."""
    specs = (service["Spec"] for service in services)
    names = {spec["Name"] for spec in specs if spec["TaskTemplate"]["ContainerSpec"].get("Mounts")}
    stored = stored_paths(client) if names else []
    return [path for path in stored if path["Hostname"] and not names.isdisjoint(path["Services"])]
