"""Plans the tunnel's peers and packet filter, and decides which handshakes have failed."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from core.linux.filter_tables import Table
from core.model.tunnels import Tunnel
from core.ports import DATA_PATH_PORT
from worker.network.plan import NodeLink
from worker.network.state import Networks, is_behind_nat

KEEPALIVE = 25
"""Seconds between two packets that keep the mapping of a NAT."""
SESSION_LIFETIME = 180
"""Seconds after which WireGuard needs a new handshake."""
TOO_LARGE = 1
"""The mark of packets that the tunnel's namespace has to fragment."""


@dataclass(frozen=True, slots=True)
class KeyPair:
    private: bytes = field(repr=False)
    public: bytes


class Peer(NamedTuple):
    """The settings of a WireGuard peer."""

    address: str
    """The only tunnel address that its key may use."""
    endpoint: str
    """The IP address of its node. In a change, an empty value keeps the endpoint that WireGuard has learned."""
    keepalive: int = 0


class PeerState(NamedTuple):
    peer: Peer
    handshake: int = 0
    """The time of the last handshake by the system clock, which may have stepped since; 0 if there was none."""
    sent: int = 0
    received: int = 0
    """Both in bytes."""
    session_end: float = 0.0
    """The monotonic time at which the session has certainly expired. `with_sessions` sets it."""

    def has_session(self, now: float) -> bool:
        return now < self.session_end


class TunnelPlan(NamedTuple):
    key: KeyPair
    address: str
    """This node's tunnel address; empty until the leader has assigned it."""
    mtu: int
    peers: Mapping[bytes, Peer]
    """By public key. A node has two keys during a rotation."""
    nodes: Mapping[bytes, str]
    """The ids of the nodes, by the key to which this node sends."""
    senders: Mapping[tuple[int, int], frozenset[str]]
    """The tunnel addresses that may send to each network. The keys are the UDP port and the VXLAN id."""
    fragments: bool = False
    """Whether a network has the MTU of a plain one, so that its largest packets do not fit into the tunnel."""


def own_tunnel(networks: Networks, node_id: str) -> Tunnel:
    """Return the leader's description of this node's tunnel; an empty one if there is none."""
    peers = (peer for network in networks.values() if network.uses_tunnel for peer in network.peers.values())
    return next((peer.tunnel for peer in peers if peer.node_id == node_id and peer.tunnel), Tunnel())


def tunnel_plan(networks: Networks, node_id: str, key: KeyPair, link: NodeLink) -> TunnelPlan:
    own = own_tunnel(networks, node_id)
    address = {own.key: own.address, own.next_key: own.next_address}.get(key.public, "")
    peers, nodes, senders = {}, {}, {}
    carried = [network for network in networks.values() if network.uses_tunnel]
    has_nat = is_behind_nat(networks, node_id)
    for network in carried:
        others = {peer.node_id: peer for peer in network.peers.values() if peer.node_id != node_id and peer.tunnel}
        addresses = set()
        for other in others.values():
            # Other nodes do not know this node before it has an address, and a refused handshake is repeated after 5 s.
            if not address or other.tunnel is None or not other.node_addr:
                continue
            tunnel = other.tunnel
            keepalive = KEEPALIVE if has_nat or link.may_use_nat(other.node_addr) else 0
            peers[tunnel.key] = Peer(tunnel.address, other.node_addr, keepalive)
            nodes[tunnel.key] = other.node_id
            addresses.add(tunnel.address)
            if tunnel.next_key:
                peers[tunnel.next_key] = Peer(tunnel.next_address, other.node_addr)
                addresses.add(tunnel.next_address)
        senders[network.settings.data_path_port or DATA_PATH_PORT, network.settings.vni] = frozenset(addresses)
    fragments = any(network.has_plain_mtu for network in carried)
    return TunnelPlan(key, address, link.tunnel_mtu, peers, nodes, senders, fragments)


def nodes_to_check(networks: Networks, node_id: str) -> frozenset[str]:
    """Return the ids of the nodes that this node must reach through the tunnel before a conversion can go on."""
    checked = (network for network in networks.values() if network.uses_tunnel and not network.is_encrypted)
    return frozenset(peer.node_id for network in checked for peer in network.peers.values()) - {node_id}


def peer_changes(current: Mapping[bytes, Peer], wanted: Mapping[bytes, Peer]) -> dict[bytes, Peer | None]:
    """Return the peers to add or change, and None for those to remove.

    A new peer gets no keepalive yet, because that would begin a handshake before the peer knows this node.
    """
    changes: dict[bytes, Peer | None] = dict.fromkeys(current.keys() - wanted.keys())
    for key, peer in wanted.items():
        if (old := current.get(key)) is None:
            changes[key] = peer._replace(keepalive=0)
        elif old != peer:
            changes[key] = peer._replace(endpoint="") if old.endpoint == peer.endpoint else peer
    return changes


def with_sessions(
    states: Mapping[bytes, PeerState], before: Mapping[bytes, PeerState], now: float
) -> dict[bytes, PeerState]:
    """Return the device's `states` with the ends of their sessions. `before` is the result of the last check.

    A session counts from the check that first sees its handshake, so that no step of the clock changes its length.
    """
    found = {}
    for key, state in states.items():
        old = before.get(key, PeerState(state.peer))
        if state.handshake not in (0, old.handshake):
            found[key] = state._replace(session_end=now + SESSION_LIFETIME)
        elif state.handshake or not old.has_session(now):  # an idle peer stays idle after its reset
            found[key] = state._replace(handshake=old.handshake, session_end=old.session_end)
        else:
            found[key] = state
    return found


def peers_to_reset(states: Mapping[bytes, PeerState], before: Mapping[bytes, PeerState], now: float) -> set[bytes]:
    """Return the peers to remove and add again: those that have been heard once, but have no session and are silent.

    WireGuard ignores a peer's handshakes that are older than its latest one, which may have had a clock that was ahead.
    Only the peer's removal makes it forget that time.
    """
    silent = (key for key, old in before.items() if key in states and states[key].received == old.received)
    return {key for key in silent if states[key].received and not states[key].has_session(now)}


def configured(states: Mapping[bytes, PeerState], wanted: Mapping[bytes, Peer], now: float) -> dict[bytes, Peer]:
    """Return the device's peers. An endpoint with a session counts as the wanted one, because it can be a NAT's."""
    return {
        key: state.peer._replace(endpoint=wanted[key].endpoint)
        if key in wanted and state.has_session(now)
        else state.peer
        for key, state in states.items()
    }


def waiting_for_handshake(
    states: Mapping[bytes, PeerState], before: Mapping[bytes, PeerState], waiting: Mapping[bytes, float], now: float
) -> Iterator[bytes]:
    """Yield the peers that lack a needed session. The session of an idle peer may expire.

    `before` and `waiting` are the states and the result of the last check.
    """
    for key, state in states.items():
        is_needed = not state.handshake or key in waiting or state.sent > before.get(key, state).sent
        if is_needed and not state.has_session(now):
            yield key


def filter_table(plan: TunnelPlan) -> Table:
    """Return the table for the tunnel's namespace. It accepts each VXLAN id only from the nodes of that network."""
    chains: dict[str, tuple[str, ...]] = {"input": ()}
    jumps: dict[int, list[str]] = {}
    for (port, vni), addresses in plan.senders.items():
        if addresses:
            chains[f"network_{vni}"] = (f"ip saddr {{ {', '.join(sorted(addresses))} }} accept",)
            jumps.setdefault(port, []).append(f"{vni} : jump network_{vni}")
    chains["input"] = tuple(f"udp dport {port} @th,96,24 vmap {{ {', '.join(to)} }}" for port, to in jumps.items())
    hooks = {"input": "type filter hook input priority 0; policy drop;"}
    if plan.fragments:
        hooks["output"] = "type route hook output priority 0;"
        chains["output"] = (f"meta length > {plan.mtu} meta mark set {TOO_LARGE}",)
    return Table("ip pyswarm", {}, hooks, chains, {})
