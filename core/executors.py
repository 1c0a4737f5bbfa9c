"""The names of the two executors, and how a node shows which one it has."""

from collections.abc import Mapping
from typing import Any

DOCKER, NATIVE = "docker", "native"
EXECUTOR_LABEL = "pyswarm.executor"
"""The engine label that a native node reports. Unlike a new field, it reaches managers of all versions."""


def executor_of(info: Mapping[str, Any]) -> str:
    """Return the executor of the daemon whose response to GET /info is `info`."""
    return NATIVE if f"{EXECUTOR_LABEL}={NATIVE}" in (info.get("Labels") or ()) else DOCKER
