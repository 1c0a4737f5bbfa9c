"""Waits until a node that has just joined knows whether its packets pass to and from other nodes."""

import time
from collections.abc import Callable

from core.model.network import FIRST_PROBES_TIMEOUT, DataPathState
from pyswarm.client.errors import OperationFailed
from pyswarm.client.retry import INTERVAL
from pyswarm.common import api

_UNCHECKED = (
    "the UDP port for networks could not be checked, which needs the ingress network and another node that is up: "
    "make sure that the provider's firewall (security group) leaves it open between all nodes"
)


def data_path_warnings(read_membership: Callable[[], api.SwarmInfo | None]) -> list[str]:
    """Return the warnings for the user. `read_membership` returns the field Swarm of the node's GET /info.

    Raises OperationFailed if the node completes no handshake.
    """
    end = time.monotonic() + FIRST_PROBES_TIMEOUT
    while found := (read_membership() or {}).get("DataPath"):
        if found["State"] != DataPathState.CHECKING or time.monotonic() > end:
            if error := found.get("Error"):
                raise OperationFailed(error)
            return found["Problems"] or ([] if found["State"] == DataPathState.CHECKED else [_UNCHECKED])
        time.sleep(INTERVAL)
    return []  # the node has no networks
