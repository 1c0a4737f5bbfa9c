"""Connects the node's keys, its networks and the tunnel's device."""

import math
import threading
import time
from pathlib import Path

from core.errors import FailedPrecondition
from core.model.tunnels import USERSPACE, WIREGUARD, TunnelReport
from worker.network.plan import DEFAULT_LINK, NodeLink
from worker.network.state import Networks
from worker.network.tunnel.device import CHECK_PERIOD, TunnelDevice
from worker.network.tunnel.keys import Keys
from worker.network.tunnel.plan import nodes_to_check, own_tunnel, tunnel_plan
from worker.network.tunnel.wireguard import KernelWireGuard, UserspaceWireGuard, find_support


class Encryption:
    """`certificate` is the node's current one. With `userspace`, the kernel's WireGuard is not used.

    Methods block, and raise OSError or FailedPrecondition.
    """

    def __init__(self, node_id: str, key_file: Path, certificate: bytes, userspace: bool = False) -> None:
        self._node_id = node_id
        self._prefers_userspace = userspace
        self.keys = Keys(key_file, certificate)
        self._choose_device()
        self._lock = threading.Lock()
        self._may_exist = True
        """Whether the host may have a tunnel."""
        self._to_check: frozenset[str] = frozenset()
        self._error = ""
        """Why the last call of `apply` could not set up the device."""
        self._behind_nat: set[str] = set()
        self._new_key_until = 0.0
        """The monotonic time until which a new key may still repair the handshakes."""

    def _choose_device(self) -> None:
        support = find_support(self._prefers_userspace)
        self._is_userspace = support.is_userspace
        self.device = TunnelDevice(UserspaceWireGuard() if support.is_userspace else KernelWireGuard())
        self.problem = support.problem
        """Why this node cannot encrypt; empty if it can."""

    @property
    def features(self) -> tuple[str, ...]:
        if self.problem:
            return ()
        return (WIREGUARD, USERSPACE) if self._is_userspace else (WIREGUARD,)

    @property
    def is_recovering(self) -> bool:
        """Whether failed handshakes may be this node's own fault, which a new key repairs. They blame no port then."""
        return bool(self.device.lost_sessions) or time.monotonic() < self._new_key_until

    @property
    def report(self) -> TunnelReport | None:
        key = self.keys.current
        if key is None:
            return None
        return TunnelReport(
            key.public,
            self.keys.next_public,
            () if self.is_recovering else self.device.unreachable,
            unconnected=tuple(sorted(self._to_check - self.device.connected)),
            error=self._error,
            has_handshake=self.device.has_handshake,
        )

    def restore(self, networks: Networks) -> None:
        """Record the networks from before the daemon's restart."""
        if key := self.keys.current:
            self.device.restore(tunnel_plan(networks, self._node_id, key, DEFAULT_LINK))

    def apply(self, networks: Networks, link: NodeLink) -> None:
        """Set up the tunnel for `networks`, or remove it if none uses it."""
        with self._lock:
            self._to_check, self._error = nodes_to_check(networks, self._node_id), ""
            is_needed = any(network.uses_tunnel for network in networks.values())
            if not is_needed or self.problem:
                if self._may_exist:
                    self.device.remove()
                    self._may_exist = False
                if is_needed:
                    raise FailedPrecondition(self.problem)
                return
            own = own_tunnel(networks, self._node_id)
            if own.may_switch and own.next_key and own.next_key == self.keys.next_public:
                self.keys.switch()
                self._new_key_until = min(self._new_key_until, time.monotonic() + 2 * CHECK_PERIOD)
            peers = (peer for network in networks.values() for peer in network.peers.values())
            self._behind_nat = {peer.node_id for peer in peers if peer.is_behind_nat}
            key = self.keys.current or self.keys.create_key()
            self._may_exist = True
            try:
                self.device.apply(tunnel_plan(networks, self._node_id, key, link))
            except (FailedPrecondition, OSError) as error:
                self._error = str(error)
                raise

    def begin_rotation(self) -> None:
        """Create the next key if the node has a key that is outdated."""
        with self._lock:
            if self.keys.is_outdated:
                self.keys.create_key()

    def forget(self) -> None:
        """Make the next call of `apply` read the host's state."""
        with self._lock:
            self.device.forget()
            if self.problem:  # WireGuard may have been installed since
                self._choose_device()

    def check_handshakes(self) -> None:
        with self._lock:
            self.device.check_handshakes()
            self.keys.follow_clock(time.time())
            if failed := self.device.lost_sessions.intersection(self.device.unreachable):
                self.device.lost_sessions = set()
                if failed - self._behind_nat:  # only those nodes themselves can begin a handshake
                    self._try_new_key()

    def _try_new_key(self) -> None:
        """Begin a rotation. Peers ignore the present key if it has had a handshake while the clock was ahead."""
        if not self.keys.next_public:
            self.keys.create_key()
        self._new_key_until = math.inf
