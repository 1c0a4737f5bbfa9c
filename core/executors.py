"""The names of the two executors, and how a node shows which one it has."""

from collections.abc import Mapping
from typing import Any

DOCKER, NATIVE = "docker", "native"
EXECUTOR_LABEL = "pyswarm.executor"
"""The engine label that a native node reports. Unlike a new field, it reaches managers of all versions."""
DOCKER_SNAP = (
    "Docker is installed as a snap, which cannot mount pyswarm's files, and conflicts with a second engine. Save its "
    "data, run `snap remove docker`, and install the package docker.io; or use --executor native"
)


def executor_of(info: Mapping[str, Any]) -> str:
    """Return the executor of the daemon whose response to GET /info is `info`."""
    return NATIVE if f"{EXECUTOR_LABEL}={NATIVE}" in (info.get("Labels") or ()) else DOCKER
