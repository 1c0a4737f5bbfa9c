"""A node, as the managers store it. Times are nanoseconds since the epoch; 0 means none."""

from dataclasses import dataclass, field
from enum import StrEnum

from core.model.meta import Meta
from core.model.network import NetworkError
from core.model.router_messages import RouteError
from core.model.spec import NodeSpec
from core.model.states import Role
from core.model.status import ManagerStatus, NodeDescription, NodeStatus, PortError, ReportCode
from core.model.tunnels import Tunnel
from core.model.volume_messages import NodeVolumes


class LeaderFault(StrEnum):
    DEAF = "deaf"
    """Other managers respond to the leader, but their sessions do not reach it."""
    STARVED = "starved"
    """The leader gets too little CPU time."""


@dataclass(frozen=True, slots=True)
class Node:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NodeSpec = field(default_factory=NodeSpec)
    description: NodeDescription | None = None
    status: NodeStatus = field(default_factory=NodeStatus)
    role: Role = Role.WORKER
    """The role in the node's current certificate."""
    manager: ManagerStatus | None = None
    """None in the store. The control API adds it from the state of Raft."""
    certificate_expires_at: int = 0
    """The latest expiry of all the node's certificates."""
    certificate_issuer: str = ""
    """The SHA-256 digest (hex) of the root certificate that signed the node's newest certificate."""
    port_errors: tuple[PortError, ...] = ()
    certificate_due: bool = False
    """Whether the node must request a new certificate, signed by the cluster's new root."""
    never_manager: bool = False
    """Whether it is certain that the node never had a manager's certificate."""
    network_errors: tuple[NetworkError, ...] = ()
    volumes: NodeVolumes | None = None
    """None until the node has reported its volumes."""
    route_errors: tuple[RouteError, ...] = ()
    """What the node's router cannot serve."""
    tunnel: Tunnel | None = None
    """None until the node has had an encrypted network."""
    unreachable_peers: tuple[str, ...] = ()
    """The ids of the nodes with which the tunnel's handshakes fail."""
    needs_first_handshake: bool = False
    """Whether the node has joined a cluster with encrypted networks, and has not completed a handshake since."""
    machine_id: str = ""
    """Identifies the hardware that runs the node; empty if unknown."""
    clones: tuple[str, ...] = ()
    """The addresses of other running machines that have a copy of the node's state."""
    returned_at: tuple[int, ...] = ()
    """The last times (ns) at which the node came back after missed heartbeats, oldest first."""
    engine_returned_at: int = 0
    """The last time (ns) at which the node came back after a failure of its engine."""
    clock_difference: int = 0
    """How far (ns) the node's clock is ahead of the leader's; 0 if they differ by a few seconds at most."""
    nat_address: str = ""
    """The address from which the node has connected to the leader, unless it is one of the host's own."""
    other_version_since: int = 0
    """Since when (ns) the node has another version than the leader, so that it learns of no change; else 0."""
    leader_fault: str = ""
    """Empty in the store. The control API adds the `LeaderFault` that the node finds in itself while it leads."""

    @property
    def has_hung_disk(self) -> bool:
        reports = self.description.reports if self.description else ()
        return any(report.code == ReportCode.HUNG_DISK for report in reports)
