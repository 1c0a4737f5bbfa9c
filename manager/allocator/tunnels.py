"""Stores the public keys that nodes report, and assigns a tunnel address to each key."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from hashlib import sha256
from ipaddress import IPv4Network

from core.errors import InvalidArgument
from core.model import Node
from core.model.tunnels import ADDRESSES, KEY_SIZE, Tunnel, TunnelReport
from manager.state.store import View

MAX_UNREACHABLE = 100
"""The maximum number of unreachable peers that are stored for a node."""
_RANGE = IPv4Network(ADDRESSES)


def check_report(view: View, node_id: str, report: TunnelReport) -> None:
    """Raise InvalidArgument if the node cannot have the keys in `report`."""
    if len(report.key) != KEY_SIZE or len(report.next_key) not in (0, KEY_SIZE) or report.key == report.next_key:
        raise InvalidArgument("the node's WireGuard key is invalid: run `pyswarm leave` here, and join again")
    if _is_foreign(view, node_id, report):
        raise InvalidArgument("another node has the same WireGuard key: run `pyswarm leave` here, and join again")


def with_report(view: View, node: Node, report: TunnelReport | None) -> Node:
    """Return the node with the keys of a checked report. A key keeps its address."""
    if report is None:
        return node if node.tunnel is None else replace(node, tunnel=None, unreachable_peers=())
    if _is_foreign(view, node.id, report):  # the other node's report was not stored at the time of the check
        return node
    old = node.tunnel or Tunnel()
    held = {old.key: old.address, old.next_key: old.next_address, b"": ""}
    for key in (report.key, report.next_key):
        if key not in held:
            held[key] = next(_free_addresses(view, key, held.values()))
    may_switch = old.may_switch and (old.key, old.next_key) == (report.key, report.next_key)
    tunnel = Tunnel(report.key, held[report.key], report.next_key, held[report.next_key], may_switch)
    unreachable = sorted({node_id for node_id in report.unreachable if view.node(node_id) is not None})
    return replace(node, tunnel=tunnel, unreachable_peers=tuple(unreachable[:MAX_UNREACHABLE]))


def with_switch(node: Node, next_key: bytes) -> Node:
    """Return the node with the permission to switch, if it still waits with this key."""
    if node.tunnel is None or node.tunnel.next_key != next_key:
        return node
    return replace(node, tunnel=replace(node.tunnel, may_switch=True))


def _is_foreign(view: View, node_id: str, report: TunnelReport) -> bool:
    """Return whether another node has one of the keys. WireGuard would treat both nodes as one peer."""
    keys = filter(None, (report.key, report.next_key))
    return any(other.id != node_id for key in keys for other in view.find(Node, "tunnel", key.hex()))


def _free_addresses(view: View, key: bytes, taken: Collection[str]) -> Iterator[str]:
    """Yield unused addresses.

    The search starts at a hash of the key. So it is short, and the address of a removed node is rarely used again while
    disconnected nodes still have it.
    """
    size = _RANGE.num_addresses - 2
    start = int.from_bytes(sha256(key).digest()[:8])
    for offset in range(size):
        address = str(_RANGE[1 + (start + offset) % size])
        if address not in taken and not view.find(Node, "tunnel", address):
            yield address
