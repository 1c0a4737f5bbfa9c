"""The Ethernet frames of probes, and the packet filter's table that responds to them."""

import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple
from zlib import crc32

from core.linux.filter_tables import Table

TABLE = "netdev pyswarm_probes"
ETHERTYPE = 0x88B5
"""Reserved for local use by IEEE 802."""
_TO_HOST = "01:80:c2:00:00:0e"
"""A bridge passes frames to this address to the host, and never to containers."""
_MASK_BITS = 128
_FRAME = struct.Struct("!6s6sHBH16s8s?")
"""The Ethernet header, and then the kind, the MTU, the mask of ended tasks, the token, and whether it is large."""
_ETHERNET_HEADER = 14
SIZE = _FRAME.size
TOKEN_SIZE = 8


class Kind(IntEnum):
    """Versions before 0.7.0 send frames with lower values."""

    PROBE = 0x10
    RESPONSE = 0x11
    COMPLAINT = 0x12
    """Its sender gets no responses. So its receiver learns which direction works."""


class Frame(NamedTuple):
    kind: Kind
    source: str = "00:00:00:00:00:00"
    """A MAC address that the receiver knows to be on the sender's node. A response keeps that of its probe."""
    token: bytes = b""
    """Chosen at random for each path, so that containers cannot forge a response."""
    is_large: bool = False
    mtu: int = 0
    """In a response: the network's MTU on the responding node."""
    ended: int = 0
    """In a response: the `ended_mask` of the responding node."""

    def packed(self, destination: str, size: int = 0) -> bytes:
        """Return the frame, with its content padded to `size` bytes."""
        header = _bytes_of(destination), _bytes_of(self.source), ETHERTYPE
        mask = self.ended.to_bytes(_MASK_BITS // 8)
        packed = _FRAME.pack(*header, self.kind, self.mtu, mask, self.token, self.is_large)
        return packed.ljust(_ETHERNET_HEADER + size, b"\0")


def parse(data: bytes) -> Frame | None:
    """Return None if the frame is too short, or of an unknown kind."""
    try:
        _, source, _, kind, mtu, mask, token, is_large = _FRAME.unpack_from(data)
        return Frame(Kind(kind), source.hex(":"), token, is_large, mtu, int.from_bytes(mask))
    except (struct.error, ValueError):
        return None


def _bytes_of(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


def ended_mask(task_ids: Iterable[str]) -> int:
    """Return a number with one bit for each task, because the packet filter can write only fields of a fixed size.

    Two tasks may share a bit. The one that still runs then counts as ended, until a leader removes the other.
    """
    mask = 0
    for task_id in task_ids:
        mask |= 1 << crc32(task_id.encode()) % _MASK_BITS
    return mask


class Device(NamedTuple):
    """The VXLAN device of a network."""

    name: str
    number: int
    """The interface index. It changes if the device is replaced."""
    mtu: int


def response_table(devices: Iterable[Device], ended: int) -> Table:
    """Return the table that sends probes back, and passes the other frames of this kind to the daemon."""
    hooks = {}
    chains = {}
    for device in devices:
        chain = f"from_{device.name}"
        # The fast path runs first, so most packets of containers never get here.
        hooks[chain] = f'type filter hook ingress device "{device.name}" priority 10;'
        fields = f"@nh,0,8 set {Kind.RESPONSE:#x} @nh,8,16 set {device.mtu} @nh,24,{_MASK_BITS} set {ended:#x}"
        chains[chain] = (
            f"ether type != {ETHERTYPE:#x} accept",
            f"@nh,0,8 {Kind.PROBE:#x} {fields} ether daddr set ether saddr fwd to {device.number}",
            f"ether daddr set {_TO_HOST}",
        )
    return Table(TABLE, {}, hooks, chains, {})
