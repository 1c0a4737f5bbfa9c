"""Detects a Docker Engine that is in Docker's own swarm mode."""

import shlex
from collections.abc import Mapping
from typing import Any


def warning(engine_info: Mapping[str, Any], engine_url: str) -> str:
    """Return a warning if the engine's response to GET /info shows a Docker Swarm; else an empty string."""
    if (engine_info.get("Swarm") or {}).get("LocalNodeState") in (None, "", "inactive"):
        return ""
    return (
        "this node's Docker Engine is in Docker's own swarm mode. That is another cluster, and `docker` commands reach "
        "it unless their context names pyswarm's socket. If it was started by mistake, "
        f"`docker --host {shlex.quote(engine_url)} swarm leave --force` ends it, and deletes its services and secrets"
    )
