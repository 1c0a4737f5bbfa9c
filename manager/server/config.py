"""The configuration of a manager."""

from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from core.clock import MILLISECOND, SECOND
from core.model import Cluster, Node
from core.timing import timing
from manager.state_migrations.stack_records import ReadSpec
from raft import Timing

TIMING = Timing(
    heartbeat=250 * MILLISECOND,
    election_min=1000 * MILLISECOND,
    election_max=1800 * MILLISECOND,
    check_quorum=3 * SECOND,
)
"""The Raft timing. The timeouts are longer than the defaults, because a manager shares its machine with Docker. While
many containers start, a process can wait half a second for the processor or the disk. This must not cause an
election."""


@cache
def _scaled(timeout_factor: int, size_factor: int) -> Timing:
    return TIMING.with_longer_timeouts(timeout_factor).for_long_pauses(size_factor)


def timing_for(timeout_factor: int, nodes: int, tasks: int) -> Timing:
    """Return the Raft timing for a cluster of this size."""
    return _scaled(timeout_factor, timing(nodes, tasks).raft_factor)


@dataclass(frozen=True)
class ManagerConfig:
    folder: Path
    """The folder of the manager's Raft log."""
    addr: str
    """The address (host:port) to which the other nodes connect."""
    listen_host: str
    listen_port: int
    read_spec: ReadSpec
    """The port of the main server. The server for nodes without a certificate uses the next port number."""
    log_keys: tuple[bytes, ...] = field(default=(b"",), repr=False)
    """The keys for the log. They come from the node's key file. An empty key opens a log that is not encrypted. A new
    log is encrypted with the first key."""


@dataclass(frozen=True)
class Bootstrap:
    """The first objects of a new cluster."""

    cluster: Cluster
    node: Node
