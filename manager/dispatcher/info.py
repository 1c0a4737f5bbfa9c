"""The session information: what the dispatcher sends to each node about the cluster and about the node itself."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from core.clock import SECOND
from core.codec import encode
from core.model import ClusterSpec, Meta, Node, NodeStatus
from core.timing import ClusterTiming, timing
from identity.certificates import root_fingerprint
from manager.ca.rotation import signing
from manager.state.store import View
from proto import dispatcher_pb2 as pb
from raft import Member

_AFTER_RECOVERY = 300 * SECOND
"""A term that begins within this time (ns) after a recovery may be its first. A large log takes long to load."""


@dataclass(frozen=True, slots=True)
class ClusterInfo:
    """The part of the session information that is the same for all nodes."""

    managers: tuple[tuple[str, str], ...]
    """Node id and host:port of each manager."""
    root_ca: bytes
    """The trusted root certificates in PEM."""
    certificate_issuer: str
    """The fingerprint of the root that signs new certificates."""
    heartbeat_period: int
    """In ns."""
    jitter: int
    """In ns."""
    node_cert_expiry: int
    """In ns."""


def cluster_timing(view: View, timeout_factor: int) -> ClusterTiming:
    spec = view.cluster.spec if view.cluster is not None else ClusterSpec()
    return timing(*view.size(), timeout_factor, spec.heartbeat_period)


def time_on_former_period(view: View, timeout_factor: int, now: int) -> int:
    """Return for how long (ns) agents may still use the ping times of a heartbeat period that was lowered."""
    cluster = view.cluster
    if cluster is None or not cluster.heartbeat_lowered_at:
        return 0
    limit = timing(*view.size(), timeout_factor, cluster.former_heartbeat_period).lowering_limit
    elapsed = max(0, now - cluster.heartbeat_lowered_at)  # another manager's clock may have been ahead
    return max(0, limit - elapsed)


def time_on_lost_managers(view: View, timeout_factor: int, now: int) -> int:
    """Return for how long (ns) agents may try the managers that a recovery has just removed, before they try this."""
    cluster = view.cluster
    if cluster is None or not cluster.epoch or now > cluster.epoch + _AFTER_RECOVERY:
        return 0
    lost = sum(manager.epoch == cluster.epoch for manager in cluster.former_managers)
    attempt = timing(*view.size(), timeout_factor).agent.timeouts(timeout_factor).connection
    return int(lost * attempt * SECOND)


def cluster_info(view: View, members: Iterable[Member], times: ClusterTiming) -> ClusterInfo:
    cluster = view.cluster
    spec = cluster.spec if cluster is not None else ClusterSpec()
    root = signing(cluster.root_ca) if cluster is not None else None
    return ClusterInfo(
        managers=tuple((member.node_id, member.addr) for member in members),
        root_ca=root.trusted if root is not None else b"",
        certificate_issuer=root_fingerprint(root.cert) if root is not None else "",
        heartbeat_period=times.heartbeat_period,
        jitter=times.jitter,
        node_cert_expiry=spec.node_cert_expiry,
    )


def session_info(cluster: ClusterInfo, node: Node) -> pb.SessionInfo:
    """Return the information for the session of `node`, without what the node itself has reported."""
    sent = replace(
        node,
        meta=Meta(),
        description=None,
        status=NodeStatus(),
        port_errors=(),
        network_errors=(),
        volumes=None,
        tunnel=None,
        unreachable_peers=(),
        needs_first_handshake=False,
        machine_id="",
        clones=(),
        returned_at=(),
        engine_returned_at=0,
        nat_address="",
        other_version_since=0,
    )
    return pb.SessionInfo(
        node=encode(sent),
        managers=[pb.ManagerPeer(node_id=node_id, addr=addr) for node_id, addr in cluster.managers],
        root_ca=cluster.root_ca,
        heartbeat_period=cluster.heartbeat_period,
        reconnection_spread=cluster.jitter,
        node_cert_expiry=cluster.node_cert_expiry,
        certificate_issuer=cluster.certificate_issuer if node.certificate_due else "",
    )
