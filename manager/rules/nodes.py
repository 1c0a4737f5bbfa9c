"""The names of nodes, and whether nodes can run tasks."""

from core.clock import SETTLING_TIME
from core.model import Availability, Node, NodeState, Silence
from core.model.network import PROBES
from core.model.tunnels import PORT, WIREGUARD
from core.timing import LONGEST_NODE_WAIT, NODE_GRACE_PERIOD
from manager.rules.cluster_time import time_of_cluster
from manager.state.store import Event, EventKind, View

KEPT_RETURNS = 3
"""The length of `Node.returned_at`. With so many returns in an hour, a node counts as often silent."""
OTHER_VERSION = "it runs another version of pyswarm than the leader"
"""The message of a node that has returned with such a version after it was lost, and so stays down."""
NO_HANDSHAKE = f"it gets no task until it completes a handshake with another node, through UDP port {PORT}"


def hostname_of(node: Node) -> str:
    return node.description.hostname if node.description is not None and node.description.hostname else node.id


def name_of_node(view: View, node_id: str, former: str = "") -> str:
    """Return the node's hostname. For a removed node, return `former` or the id."""
    node = view.node(node_id)
    return hostname_of(node) if node is not None else former or node_id


def has_feature(node: Node, feature: str) -> bool:
    return node.description is not None and feature in node.description.volume_features


def must_leave(node: Node | None) -> bool:
    """Return whether tasks must leave the node. The state UNKNOWN is no reason to leave."""
    return node is None or node.status.state is NodeState.DOWN or node.spec.availability is Availability.DRAIN


def is_silent(node: Node | None) -> bool:
    """Return whether the node is down for less than the grace period, so that its containers may well run."""
    return node is not None and node.status.silence is Silence.SHORT


def may_return_soon(node: Node) -> bool:
    """Return whether the node is silent, or has not connected to a new leader yet."""
    return is_silent(node) or node.status.state is NodeState.UNKNOWN


def is_lost(node: Node | None) -> bool:
    """Return whether the node was removed, or has been down for longer than the grace period."""
    return node is None or (node.status.state is NodeState.DOWN and not is_silent(node))


def is_outdated(node: Node | None) -> bool:
    """Return whether the node may still serve clients, but gets no changes because it has another version."""
    return node is not None and node.other_version_since > 0 and not is_lost(node)


def follows_orders(node: Node) -> bool:
    """Return whether the node now gets orders about volumes, paths and images, and reports on them."""
    return node.status.state is NodeState.READY and not is_outdated(node)


def applies_changes(node: Node | None) -> bool:
    """Return whether the node will apply and confirm a change of ports, networks or routes, if it still runs."""
    return not is_lost(node) and not is_outdated(node)


def end_of_silence(view: View, node: Node, silence: Silence) -> int:
    """Return the time (ns) at which this kind of wait for a node that is down ends.

    A leader whose clock is far ahead refuses sound nodes, because it takes their certificates for expired. So their
    tasks wait at least until its clock is trusted.
    """
    end = node.status.down_since + _length_of(view, silence)
    return max(end, time_of_cluster(view).trusted_at) if _is_refused(node) else end


def may_be_sound(view: View, node: Node) -> bool:
    """Return whether the node may be silent only because the leader's clock is ahead, or was until a moment ago."""
    has_stepped = time_of_cluster(view).trusted_at - SETTLING_TIME > node.status.down_since
    return is_silent(node) and (_is_refused(node) or has_stepped)


def _is_refused(node: Node) -> bool:
    """Return whether the leader took the node's certificate for expired when the node went down."""
    return 0 < node.certificate_expires_at <= node.status.down_since


def _length_of(view: View, silence: Silence) -> int:
    if silence is Silence.LONG:
        return LONGEST_NODE_WAIT
    period = view.cluster.spec.node_grace_period if view.cluster is not None else None
    return NODE_GRACE_PERIOD if period is None else period


def awaits_handshake(node: Node) -> bool:
    """Return whether the node is new, and has yet to show that its tunnel works. Without probes, it has no peers."""
    if not node.needs_first_handshake or node.description is None:
        return False
    return {WIREGUARD, PROBES} <= set(node.description.network_features)


def is_usable(node: Node | None) -> bool:
    """Return whether the node accepts new tasks."""
    if node is None or is_outdated(node) or awaits_handshake(node):
        return False
    return node.status.state is NodeState.READY and node.spec.availability is Availability.ACTIVE


def node_changed(event: Event) -> bool:
    """Return whether the event may have changed which tasks a node can run."""
    node, old = event.object, event.old
    if not isinstance(node, Node):
        return False
    return (
        event.kind is EventKind.DELETE
        or not isinstance(old, Node)
        or (node.spec, node.role, node.description) != (old.spec, old.role, old.description)
        or (node.status.state, node.status.addr) != (old.status.state, old.status.addr)
        or node.status.silence is not old.status.silence
        or node.status.probation_end != old.status.probation_end
        or node.other_version_since != old.other_version_since
        or node.needs_first_handshake != old.needs_first_handshake
    )


def reports_engine_error(node: Node) -> bool:
    """Return whether the node is down because of its engine, while its daemon is still connected."""
    return bool(node.description and node.status.message and node.status.message == node.description.engine_error)


def remedy_while_down(node: Node) -> str:
    """Return what to do about a node that is not ready."""
    if reports_engine_error(node):
        return "see `pyswarm info` and `systemctl status pyswarm docker` there"
    if node.description is not None and node.description.has_other_version:
        return "start it if it is off, and run `pyswarm node upgrade`"
    return "start or reconnect it"
