"""Looks up the paths on the nodes that services mount."""

from pyswarm.client.connection import Client, Json
from pyswarm.client.errors import unless_not_found

PATHS = "/pyswarm/paths"


def stored_paths(client: Client, with_nodes: bool = False) -> list[Json] | None:
    """Return the paths that the cluster keeps track of; None if the daemon has an earlier version."""
    found: list[Json] | None = unless_not_found(client.get, PATHS, {"nodes": with_nodes})
    return found
