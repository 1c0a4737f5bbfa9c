"""The service label with which `pyswarm migrate` moves published ports between Docker Swarm and pyswarm."""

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


class Takeover(StrEnum):
    """Nodes send these values, so they never change."""

    DONE = "done"
    STILL_BOUND = "still-bound"
