"""The WireGuard tunnels that carry encrypted networks between nodes. Only public keys appear here.

A node replaces its key in four steps, so that no packet waits for a repeated handshake:

1. The node reports a `next_key`. The leader assigns a `next_address`.
2. The node's peers accept both keys, and still send to `address`. Once they have confirmed this, the leader sets
   `may_switch`.
3. The node switches, and reports the new key as its only one. It still accepts packets to its old address.
4. The peers send to the new address, and remove the old key.

A running cluster converts its plain networks in the stages of `ConversionStage`. The leader begins a stage when all
nodes have applied the one before, so no node sends what another does not accept.
"""

from dataclasses import dataclass
from enum import IntEnum

WIREGUARD = "wireguard"
"""The network feature of a node that can encrypt."""
USERSPACE = "wireguard-go"
"""A further network feature of a node that encrypts with this program instead of its kernel."""
PORT = 7948
"""The UDP port of the tunnel on each node."""
ADDRESSES = "100.64.0.0/10"
"""The range of tunnel addresses. They exist only in the tunnel's network namespace."""
KEY_SIZE = 32
"""In bytes."""
ENCRYPT_COMMAND = "pyswarm update --encrypt-networks"
DECLINE_COMMAND = "pyswarm update --no-encrypt-networks"
DECLINING_LABEL = "pyswarm.no-encrypt-networks"
"""A node's label that declines the conversion. Unlike the cluster's setting, it can be set before the upgrade."""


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
    unconnected: tuple[str, ...] = ()
    """While a conversion checks the nodes: the ids of those with which no handshake has succeeded yet."""
    error: str = ""
    """Why the node cannot set up its tunnel."""
    has_handshake: bool = False
    """Whether a handshake with any peer has succeeded."""


class ConversionStage(IntEnum):
    NONE = 0
    CHECKING = 1
    """Nodes set up their tunnels and accept packets from them, but still send plain packets. This can be undone."""
    SWITCHING = 2
    """Nodes send through their tunnels, but still accept plain packets."""
    CLOSING = 3
    """Nodes remove their devices for plain packets."""


@dataclass(frozen=True, slots=True)
class Conversion:
    """The progress of the encryption of a running cluster's networks."""

    stage: ConversionStage = ConversionStage.NONE
    awaited: tuple[str, ...] = ()
    """The hostnames of the first nodes for which the stage has waited unusually long."""
    error: str = ""
    """Which nodes block the conversion, and why, in one line each. The stage is then NONE or CHECKING."""


def tunnel_remedy(both_behind_nat: bool) -> str:
    """Return what to do if a node's handshakes with the nodes that a message has just named fail."""
    if both_behind_nat:
        return (
            f"both sides are behind a NAT, so forward UDP port {PORT} to one of them, or connect the nodes through a "
            "VPN (see docs/guides/several-places.md)"
        )
    return f"open UDP port {PORT} on these nodes, in the provider's firewall (security group) and on the hosts"
