"""The Ethernet frames of probes, and the packet filter's table that responds to them."""

import struct
from collections.abc import Iterable, Iterator
from enum import IntEnum
from hashlib import blake2b
from typing import NamedTuple

from core.linux.filter_tables import Table

TABLE = "netdev pyswarm_probes"
ETHERTYPE = 0x88B5
"""Reserved for local use by IEEE 802."""
_TO_HOST = "01:80:c2:00:00:0e"
"""A bridge passes frames to this address to the host, and never to containers."""
_MASK_BITS = 1024
_FIELD_BITS = 128
"""The most that one statement of the packet filter writes."""
ANY_TASK = (1 << _MASK_BITS) - 1
"""The mask that includes every task."""
_FRAME = struct.Struct(f"!6s6sHBH{_MASK_BITS // 8}s8s?Q")
"""The Ethernet header, and then the kind, the MTU, the mask of tasks, the token, whether it is large, and a time."""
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
    tasks: int = 0
    """In a response: the `task_mask` of the responding node's tasks that have not ended."""
    sent_at: int = 0
    """When (ns) the probe was sent, by its sender's system clock."""
    arrived_at: int = 0
    """When (ns) the kernel has received the frame. This is not part of its content."""

    def packed(self, destination: str, size: int = 0) -> bytes:
        """Return the frame, with its content padded to `size` bytes."""
        header = _bytes_of(destination), _bytes_of(self.source), ETHERTYPE
        mask = self.tasks.to_bytes(_MASK_BITS // 8)
        packed = _FRAME.pack(*header, self.kind, self.mtu, mask, self.token, self.is_large, self.sent_at)
        return packed.ljust(_ETHERNET_HEADER + size, b"\0")


def parse(data: bytes, arrived_at: int = 0) -> Frame | None:
    """Return None if the frame is too short, or of an unknown kind."""
    try:
        _, source, _, kind, mtu, mask, token, is_large, sent_at = _FRAME.unpack_from(data)
        return Frame(Kind(kind), source.hex(":"), token, is_large, mtu, int.from_bytes(mask), sent_at, arrived_at)
    except struct.error, ValueError:
        return None


def _bytes_of(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


def task_mask(task_ids: Iterable[str]) -> int:
    """Return a Bloom filter of the tasks, because the packet filter can write only fields of a fixed size.

    It includes another task by mistake in 1 of 100 cases with 100 tasks, and in 1 of 7,000 with 30.
    """
    mask = 0
    for task_id in task_ids:
        digest = blake2b(task_id.encode(), digest_size=8).digest()
        for number in struct.unpack("!4H", digest):
            mask |= 1 << number % _MASK_BITS
    return mask


def includes(mask: int, task_id: str) -> bool:
    wanted = task_mask([task_id])
    return mask & wanted == wanted


class Device(NamedTuple):
    """The VXLAN device of a network."""

    name: str
    number: int
    """The interface index. It changes if the device is replaced."""
    mtu: int


def response_table(devices: Iterable[Device], tasks: int) -> Table:
    """Return the table that sends probes back, and passes the other frames of this kind to the daemon."""
    hooks = {}
    # The mask changes with each task. In a chain of its own, that changes one rule instead of one for each network.
    chains: dict[str, tuple[str, ...]] = {"set_tasks": (" ".join(_mask_statements(tasks)),)}
    for device in devices:
        chain = f"from_{device.name}"
        # The fast path runs first, so most packets of containers never get here.
        hooks[chain] = f'type filter hook ingress device "{device.name}" priority 10;'
        fields = f"@nh,0,8 set {Kind.RESPONSE:#x} @nh,8,16 set {device.mtu}"
        chains[chain] = (
            f"ether type != {ETHERTYPE:#x} accept",
            f"@nh,0,8 {Kind.PROBE:#x} jump set_tasks",
            f"@nh,0,8 {Kind.PROBE:#x} {fields} ether daddr set ether saddr fwd to {device.number}",
            f"ether daddr set {_TO_HOST}",
        )
    return Table(TABLE, {}, hooks, chains, {})


def _mask_statements(mask: int) -> Iterator[str]:
    data = mask.to_bytes(_MASK_BITS // 8)
    for offset in range(0, _MASK_BITS, _FIELD_BITS):
        field = data[offset // 8 : (offset + _FIELD_BITS) // 8]
        yield f"@nh,{24 + offset},{_FIELD_BITS} set 0x{field.hex()}"
