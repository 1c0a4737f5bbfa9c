"""Describes why nodes cannot use the cluster's encrypted networks."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from core.model import Node, NodeState
from core.model.tunnels import tunnel_remedy
from core.settings.network_options import is_encrypted
from core.words import shortened
from manager.rules.encryption import encryption_problem
from manager.rules.impairments import lacks_ingress
from manager.rules.nodes import hostname_of
from manager.state.store import View

_LONGEST_LIST = 200
"""In bytes."""


def with_encryption_problems(view: View, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes. If the cluster has an encrypted network, their `network_problems` include those about it."""
    if not any(is_encrypted(network.spec.options) and not network.removed for network in view.networks()):
        return list(nodes)

    def complete(node: Node) -> Node:
        reason = encryption_problem(node)
        problem = f"this node cannot encrypt networks: {reason}" if reason else broken_tunnel(view, node)
        if node.description is None or not problem:
            return node
        problems = (*node.description.network_problems, problem)
        return replace(node, description=replace(node.description, network_problems=problems))

    return [complete(node) for node in nodes]


def unreachable_peers(view: View, node: Node) -> list[Node]:
    """Return the nodes with which the node's handshakes fail, except those that are down."""
    peers = filter(None, map(view.node, node.unreachable_peers if node.status.state is not NodeState.DOWN else ()))
    return [peer for peer in peers if peer.status.state is not NodeState.DOWN]


def broken_tunnel(view: View, node: Node) -> str:
    """Describe the node's unreachable peers, with advice; empty if there are none.

    A node that cannot set up the ingress network reports the cause itself.
    """
    peers = [peer for peer in unreachable_peers(view, node) if not lacks_ingress(peer)]
    return "" if lacks_ingress(node) else failed_handshakes(node, peers)


def failed_handshakes(node: Node, peers: Sequence[Node]) -> str:
    """Describe the node's failed handshakes with `peers`. Those with a node behind a NAT are left to that node."""
    public = [peer for peer in peers if not peer.nat_address]
    named = public or (peers if node.nat_address else ())
    if not named:
        return ""
    names = shortened(", ".join(sorted(map(hostname_of, named))), _LONGEST_LIST)
    remedy = tunnel_remedy(both_behind_nat=not public)
    return f"encrypted networks do not reach {names}, because WireGuard's handshakes fail: {remedy}"
