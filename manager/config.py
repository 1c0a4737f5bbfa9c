"""The configuration of a manager."""

from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from core.clock import MILLISECOND, SECOND
from core.model import Cluster, Node
from raft import Timing

TIMING = Timing(
    heartbeat=250 * MILLISECOND,
    election_min=1000 * MILLISECOND,
    election_max=1800 * MILLISECOND,
    check_quorum=3 * SECOND,
)
"""The Raft timing. The time-outs are longer than the defaults, because a manager shares its machine with Docker. While
many containers start, a process can wait half a second for the processor or the disk. This must not cause an
election."""
_TASKS_PER_FACTOR = 25_000
_TASKS_PER_NODE = 50
_LARGEST_FACTOR = 8


@cache
def _timing(timeout_factor: int, size_factor: int) -> Timing:
    return TIMING.with_longer_timeouts(timeout_factor).for_long_pauses(size_factor)


def timing_for(timeout_factor: int, nodes: int, tasks: int) -> Timing:
    """Return the Raft timing for a cluster of this size.

    A new leader reads all nodes and tasks, and sends no heartbeats meanwhile. In a large cluster, this takes seconds.
    With the normal time-outs, each new leader would be replaced before it is ready. And while many nodes connect,
    Raft's messages wait behind their TLS handshakes.
    """
    return _timing(timeout_factor, min(_LARGEST_FACTOR, 1 + (tasks + _TASKS_PER_NODE * nodes) // _TASKS_PER_FACTOR))


@dataclass(frozen=True)
class ManagerConfig:
    folder: Path
    """The folder of the manager's Raft log."""
    addr: str
    """The address (host:port) to which the other nodes connect."""
    listen_host: str
    listen_port: int
    """The port of the main server. The server for nodes without a certificate uses the next port number."""
    log_keys: tuple[bytes, ...] = field(default=(b"",), repr=False)
    """The keys for the log. They come from the node's key file. An empty key opens a log that is not encrypted. A new
    log is encrypted with the first key."""
    is_large: bool = False
    """Whether the cluster was so large at this manager's start that pings to all nodes would cost much CPU time."""


@dataclass(frozen=True)
class Bootstrap:
    """The first objects of a new cluster."""

    cluster: Cluster
    node: Node
