"""Describes why nodes cannot use the cluster's encrypted networks."""

from collections.abc import Iterable
from dataclasses import replace

from core.model import Node, NodeState
from core.model.tunnels import PORT
from core.settings.network_options import is_encrypted
from core.words import shortened
from manager.queries.encryption import encryption_problem
from manager.queries.nodes import hostname_of
from manager.state.store import View

_LONGEST_LIST = 200
"""In bytes."""


def with_encryption_problems(view: View, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes. If the cluster has an encrypted network, their `network_problems` include those about it."""
    if not any(is_encrypted(network.spec.options) and not network.removed for network in view.networks()):
        return list(nodes)

    def complete(node: Node) -> Node:
        reason = encryption_problem(node)
        problem = f"this node cannot encrypt networks: {reason}" if reason else failed_handshakes(view, node)
        if node.description is None or not problem:
            return node
        problems = (*node.description.network_problems, problem)
        return replace(node, description=replace(node.description, network_problems=problems))

    return [complete(node) for node in nodes]


def unreachable_peers(view: View, node: Node) -> list[Node]:
    """Return the nodes with which the node's handshakes fail, except those that are down."""
    peers = filter(None, map(view.node, node.unreachable_peers if node.status.state is not NodeState.DOWN else ()))
    return [peer for peer in peers if peer.status.state is not NodeState.DOWN]


def failed_handshakes(view: View, node: Node) -> str:
    """Describe the node's unreachable peers, with advice; empty if there are none."""
    names = sorted(map(hostname_of, unreachable_peers(view, node)))
    if not names:
        return ""
    return (
        f"encrypted networks do not reach {shortened(', '.join(names), _LONGEST_LIST)}, because WireGuard's handshakes "
        f"fail: open UDP port {PORT} between these nodes; if both are behind NAT, forward this port to one of them"
    )
