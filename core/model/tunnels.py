"""The WireGuard tunnels that carry encrypted networks between nodes. Only public keys appear here.

A node replaces its key in four steps, so that no packet waits for a repeated handshake:

1. The node reports a `next_key`. The leader assigns a `next_address`.
2. The node's peers accept both keys, and still send to `address`. Once they have confirmed this, the leader sets
   `may_switch`.
3. The node switches, and reports the new key as its only one. It still accepts packets to its old address.
4. The peers send to the new address, and remove the old key.
"""

from dataclasses import dataclass

WIREGUARD = "wireguard"
"""The network feature of a node that can encrypt. Leaders of version 0.2.0 would accept the name `encrypted`, and then
send an encrypted ingress network to nodes that do not encrypt it."""
USERSPACE = "wireguard-go"
"""A further network feature of a node that encrypts with this program instead of its kernel."""
PORT = 7948
"""The UDP port of the tunnel on each node."""
ADDRESSES = "100.64.0.0/10"
"""The range of tunnel addresses. They exist only in the tunnel's network namespace."""
KEY_SIZE = 32
"""In bytes."""


@dataclass(frozen=True, slots=True)
class Tunnel:
    """A node's keys, and the address that the leader has assigned to each."""

    key: bytes = b""
    address: str = ""
    next_key: bytes = b""
    """Empty, except during a rotation."""
    next_address: str = ""
    may_switch: bool = False
    """Whether all peers accept `next_key`."""


@dataclass(frozen=True, slots=True)
class TunnelReport:
    """A node creates its key when it receives its first encrypted network."""

    key: bytes = b""
    next_key: bytes = b""
    unreachable: tuple[str, ...] = ()
    """The ids of the nodes with which handshakes fail."""
