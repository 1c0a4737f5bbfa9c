"""Waits until a node that has just joined knows whether its packets pass to and from other nodes."""

import time
from collections.abc import Callable

from core.model.network import DataPathState
from core.model.tunnels import ENCRYPT_COMMAND, PLAIN_IN_PUBLIC
from pyswarm.client.retry import INTERVAL
from pyswarm.common import api

_TIMEOUT = 30.0
"""In seconds."""
_UNCHECKED = (
    "the UDP port for networks could not be checked, which needs the ingress network, and pyswarm 0.7 on the leader "
    "and on another node: make sure that the provider's firewall (security group) leaves it open between all nodes"
)
_PLAIN = f"{PLAIN_IN_PUBLIC}: to encrypt them, run `{ENCRYPT_COMMAND}` on a manager"


def data_path_warnings(read_membership: Callable[[], api.SwarmInfo | None]) -> list[str]:
    """Return the warnings for the user. `read_membership` returns the field Swarm of the node's GET /info."""
    end = time.monotonic() + _TIMEOUT
    while found := (read_membership() or {}).get("DataPath"):
        if found["State"] != DataPathState.CHECKING or time.monotonic() > end:
            problems = found["Problems"] or ([] if found["State"] == DataPathState.CHECKED else [_UNCHECKED])
            return [*problems, _PLAIN] if found.get("IsPlainInPublic") else problems
        time.sleep(INTERVAL)
    return []  # the node is older, or has no networks
