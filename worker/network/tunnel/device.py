"""Keeps the tunnel's device in a network namespace that has no other link.

A WireGuard or VXLAN device keeps its UDP socket in the namespace in which it was created. The WireGuard device is
created in the host and moved into the namespace. The VXLAN devices of encrypted networks are created in the namespace
and moved to their bridges. So only decrypted packets reach them, and they can send only into the tunnel. Neither
depends on a firewall rule.
"""

import os
import socket
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path

from core.errors import FailedPrecondition
from core.linux import listening
from core.linux.filter_tables import replacement
from core.linux.nftables import Nftables
from core.model import Protocol
from core.model.tunnels import PORT
from worker.network import rtnetlink
from worker.network.links import query, run_all, run_batch
from worker.network.namespace import call_in
from worker.network.plan import Underlay
from worker.network.tunnel.plan import (
    TOO_LARGE,
    PeerState,
    TunnelPlan,
    configured,
    filter_table,
    peer_changes,
    peers_to_reset,
    waiting_for_handshake,
    with_sessions,
)
from worker.network.tunnel.wireguard import WireGuard

HANDSHAKE_DELAY = 1.0
"""Seconds in which a new peer probably learns about this node. A refused handshake is repeated only after 5 s."""
RESPONSE_DELAY = 0.2
"""Seconds in which a peer usually responds to a handshake."""
CHECK_PERIOD = 10.0
"""Seconds between two checks of the handshakes. A peer that waits longer for its handshake is unreachable."""
_PORT_TIMEOUT = 2.0
_DISCARD_PORT = 9
_LOCAL_TABLE = 100
_FRAGMENTING_TABLE = 101
"""The number of a routing table, and the priority of its rule."""
_ANY_SIZE = 65_000


class TunnelDevice:
    """All methods block, and raise OSError or FailedPrecondition. Call them in the host's namespace, one at a time."""

    def __init__(self, wireguard: WireGuard) -> None:
        self._wireguard = wireguard
        host = os.stat("/proc/thread-self/ns/net").st_ino  # hosts in network namespaces can share /run
        self.name = f"pwg{host}"
        self.namespace = f"pyswarm-{host}"
        self._path = Path("/run/netns", self.namespace)
        self.underlay: Underlay | None = None
        """None if there is no tunnel."""
        self.generation = 0
        """Changes when the device is created or deleted."""
        self.unreachable: tuple[str, ...] = ()
        """The ids of the nodes with which handshakes fail."""
        self.lost_sessions: set[str] = set()
        """The ids of the former device's peers with which this one has had no handshake yet."""
        self._plan: TunnelPlan | None = None
        self._is_applied = False
        """Whether the last call of `apply` has succeeded."""
        self._must_read = False
        """Whether another program may have changed the device since."""
        self._states: Mapping[bytes, PeerState] = {}
        self._waiting: dict[bytes, float] = {}
        """For each peer without a needed session: since when, in monotonic time."""
        self._checked = 0.0

    def restore(self, plan: TunnelPlan) -> None:
        """Record the plan from before the daemon's restart."""
        self._plan = plan

    def forget(self) -> None:
        """Make the next call of `apply` read the kernel's state."""
        self._must_read = True

    def apply(self, plan: TunnelPlan) -> None:
        old, is_current = self._plan, self._is_applied and not self._must_read
        self._is_applied = self._must_read = False
        current = old if is_current and old is not None and old.mtu == plan.mtu else None
        is_new = current is None and not self._is_intact(plan.mtu)
        if is_new:
            self._create(plan)
        if current != plan:
            self._inside(lambda: self._change(current, plan))
        self._plan, self._is_applied = plan, True
        known = old.nodes.keys() if old is not None else set()
        if is_new:
            self.lost_sessions = {plan.nodes[key] for key in plan.nodes.keys() & known}
        self._waiting = {key: since for key, since in self._waiting.items() if key in plan.nodes}
        self._waiting |= dict.fromkeys(plan.nodes.keys() - known, time.monotonic())
        self._find_unreachable(plan)
        if old is not None and (is_new or old.key != plan.key):
            # Otherwise, the peers would use their old sessions for 15 s, and would not find a new key behind a NAT.
            self._inside(lambda: _begin_handshakes(plan, plan.nodes.keys() & known))

    @property
    def connected(self) -> set[str]:
        """The ids of the nodes with which a handshake has succeeded, and none is missing."""
        nodes = self._plan.nodes if self._plan is not None else {}
        done = (key for key, state in self._states.items() if state.handshake and key not in self._waiting)
        return {nodes[key] for key in done if key in nodes}

    @property
    def has_handshake(self) -> bool:
        return any(state.handshake for state in self._states.values())

    @property
    def is_check_due(self) -> bool:
        now = time.monotonic()
        has_new_peers = any(since + CHECK_PERIOD > self._checked for since in tuple(self._waiting.values()))
        return self._is_applied and (has_new_peers or now > self._checked + CHECK_PERIOD)

    def check_handshakes(self) -> None:
        """Begin the missing handshakes and keepalives, and update `unreachable`. Damage raises an error."""
        if self._is_applied and (plan := self._plan) is not None:
            self._inside(lambda: self._check_handshakes(plan))

    def remove(self) -> None:
        """Delete the device, the VXLAN devices on it, and the namespace."""
        self.underlay, self.unreachable, self._plan, self._is_applied, self._waiting = None, (), None, False, {}
        self.lost_sessions = set()
        self._delete()

    def _inside[T](self, function: Callable[[], T]) -> T:
        return call_in(self._path, function, "the tunnel's network namespace")

    def _is_intact(self, mtu: int) -> bool:
        """Return whether a complete device with this MTU exists. If so, set `underlay`."""
        self.underlay = None
        with suppress(FailedPrecondition):  # the namespace or the device is missing
            (link,) = self._inside(lambda: query("ip", "-details", "link", "show", self.name))
            if self._inside(_has_route) and (link["mtu"], link["linkinfo"]["info_kind"]) == (mtu, self._wireguard.kind):
                self.underlay = Underlay(self.namespace, link["ifindex"])
        return self.underlay is not None

    def _create(self, plan: TunnelPlan) -> None:
        self._delete()
        self.generation += 1
        if not _wait_for_port(is_open=False):
            owner = listening.process_on(Protocol.UDP, PORT) or "another program"
            raise FailedPrecondition(f"{owner} uses the UDP port {PORT}, which encrypted networks need: free that port")
        run_all([f"netns add {self.namespace}"])
        self._wireguard.create(self.name, plan.mtu)
        run_all([f"link set {self.name} netns {self.namespace}"])
        self._inside(lambda: self._wireguard.set(self.name, plan.key.private, {}))
        lines = [
            "link set lo up",
            f"link set {self.name} up",
            # Accept packets to any address, because peers use the old one until the end of a rotation.
            f"route add local default dev lo table {_LOCAL_TABLE}",
            f"rule add iif {self.name} lookup {_LOCAL_TABLE}",
            f"route add default dev {self.name}",  # the last step shows that the device is complete
        ]
        self._inside(lambda: run_all(lines))
        self.underlay = Underlay(self.namespace, self._inside(lambda: socket.if_nametoindex(self.name)))
        _wait_for_port(is_open=True)  # wireguard-go needs up to a second

    def _delete(self) -> None:
        if self._path.exists():
            self.generation += 1
            with suppress(FailedPrecondition):  # the namespace is not mounted
                self._inside(lambda: run_batch("ip", [f"link delete {self.name}"]))
            run_all([f"netns delete {self.namespace}"])
        with suppress(OSError):
            socket.if_nametoindex(self.name)  # an interrupted `_create` leaves the device in the host
            run_all([f"link delete {self.name}"])

    def _change(self, current: TunnelPlan | None, plan: TunnelPlan) -> None:
        """Change the device from `current` to `plan`. If `current` is None, read the device's state."""
        if current is None or (current.senders, current.fragments) != (plan.senders, plan.fragments):
            with closing(Nftables()) as nftables:  # an open socket would keep a deleted namespace
                nftables.run(replacement(filter_table(plan)))
            if plan.fragments:
                self._let_fragment()
        if current is None:
            now = time.monotonic()
            peers = configured(self._read_states(now), plan.peers, now)
            links = query("ip", "-4", "address", "show", self.name)
            addresses = {address["local"] for link in links for address in link["addr_info"]}
        else:
            peers, addresses = dict(current.peers), {current.address} - {""}
        # The kernel deletes the route together with the last address, so the new address comes first.
        wanted = {plan.address} if plan.address else addresses
        lines = [f"address add {address}/32 dev {self.name}" for address in wanted - addresses]
        run_all(lines + [f"address delete {address}/32 dev {self.name}" for address in addresses - wanted])
        self._wireguard.set(self.name, plan.key.private, peer_changes(peers, plan.peers))

    def _let_fragment(self) -> None:
        """Make the namespace fragment large packets before it encrypts them.

        If its route has too small an MTU, a VXLAN device drops the packet and sends an ICMP error, which a client's
        firewall may block. So that route accepts any size. The packet filter then chooses one with the true MTU.
        """
        if not query("ip", "rule", "show", "priority", str(_FRAGMENTING_TABLE)):
            lines = [
                f"route replace default dev {self.name} table {_FRAGMENTING_TABLE}",
                f"route replace default dev {self.name} mtu {_ANY_SIZE}",
                f"rule add priority {_FRAGMENTING_TABLE} fwmark {TOO_LARGE} lookup {_FRAGMENTING_TABLE}",
            ]
            run_all(lines)

    def _read_states(self, now: float) -> dict[bytes, PeerState]:
        return with_sessions(self._wireguard.peers(self.name), self._states, now)

    def _check_handshakes(self, plan: TunnelPlan) -> None:
        self._checked = now = time.monotonic()
        if not _has_route():
            raise FailedPrecondition(f"another program has changed the device {self.name}")
        states = {key: state for key, state in self._read_states(now).items() if key in plan.nodes}
        new = {key for key, since in self._waiting.items() if now < since + HANDSHAKE_DELAY}
        lacking = set(waiting_for_handshake(states, self._states, self._waiting, now))
        self._waiting = {key: self._waiting.get(key, now) for key in lacking | new}
        self.lost_sessions &= {plan.nodes[key] for key in self._waiting}
        removed = peers_to_reset(states, self._states, now) - new
        if removed:
            self._wireguard.set(self.name, plan.key.private, dict.fromkeys(removed))
        self._states = states | {key: states[key]._replace(sent=0, received=0) for key in removed}
        wanted = {key: plan.peers[key] for key in states.keys() - new}
        peers = configured({key: states[key] for key in wanted.keys() - removed}, wanted, now)
        if changes := peer_changes(peers, wanted):
            self._wireguard.set(self.name, plan.key.private, changes)
        # A keepalive needs no response, so it would not show that a rebooted peer has lost the NAT's endpoint.
        _begin_handshakes(plan, (lacking - new) | {key for key, peer in wanted.items() if peer.keepalive})
        self._find_unreachable(plan)

    def _find_unreachable(self, plan: TunnelPlan) -> None:
        failed = (key for key, since in self._waiting.items() if self._checked > since + CHECK_PERIOD)
        self.unreachable = tuple(sorted(plan.nodes[key] for key in failed))


def _has_route() -> bool:
    """Return whether the namespace has its route. The kernel deletes it when the device goes down."""
    return any(route.is_main for route in rtnetlink.routes(4))


def _begin_handshakes(plan: TunnelPlan, keys: Iterable[bytes]) -> None:
    """Send an empty datagram to each peer, which needs a session. The peer's filter drops the datagram."""
    for key in keys:
        # Waiting packets would fill the buffer of a shared socket.
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock, suppress(OSError):
            sock.sendto(b"", (plan.peers[key].address, _DISCARD_PORT))


def _wait_for_port(is_open: bool) -> bool:
    """Wait until the tunnel's port is open or closed. Return False after a timeout."""
    end = time.monotonic() + _PORT_TIMEOUT
    while _is_port_open() != is_open:
        if time.monotonic() > end:
            return False
        time.sleep(0.02)
    return True


def _is_port_open() -> bool:
    lines = (line for table in Path("/proc/thread-self/net").glob("udp*") for line in table.read_text().splitlines())
    return any(line.split()[1].endswith(f":{PORT:04X}") for line in lines)
