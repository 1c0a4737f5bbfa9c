"""The labels that move published ports from other programs to pyswarm.

`pyswarm migrate` sets a service's LABEL for the ports of Docker Swarm. Users set a node's TAKE_PORT for all others.
"""

import re
from collections.abc import Mapping
from enum import StrEnum

LABEL = "pyswarm.port-handover"
CLOSED = "closed"
"""No node opens the service's ports in mode ingress, so its tasks can start while Swarm serves the clients."""
TAKE_OVER = "take-over"
"""The kernel forwards these ports to the service's tasks, even while another program has bound them."""

TAKEN_OVER = "the ports are being taken over from Docker Swarm"
"""Each node reports this as an error of the service's ports once it has applied TAKE_OVER."""
STILL_BOUND = f"{TAKEN_OVER}, and are still in use"
"""The report of a node whose relay cannot bind all these ports yet."""

TAKE_PORT = "pyswarm.take-port"
"""With `.NUMBER`: the node takes this published port as soon as it is free, although another program has used it."""
_TAKEN_PORT = re.compile(re.escape(TAKE_PORT) + r"\.([0-9]{1,5})")


class Takeover(StrEnum):
    """Nodes send these values, so they never change."""

    DONE = "done"
    STILL_BOUND = "still-bound"


def handed_over(node_labels: Mapping[str, str]) -> frozenset[int]:
    """Return the port numbers in a node's labels TAKE_PORT."""
    return frozenset(int(found[1]) for key in node_labels if (found := _TAKEN_PORT.fullmatch(key)))


def take_port_command(port: int, node: str) -> str:
    return f"pyswarm node update --take-port {port} {node}"
