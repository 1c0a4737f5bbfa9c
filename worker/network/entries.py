"""Changes entries of the kernel's forwarding, neighbour and routing tables without starting `bridge` or `ip`.

Before a task in a network starts, each node of the network changes such entries. The two processes would take 5 ms.
"""

import socket
import struct
import sys
from collections.abc import Iterable, Sequence
from ipaddress import ip_address
from itertools import batched

from core.linux import netlink
from worker.network.plan import ROUTE_PROTOCOL

_BATCH = 100
"""The number of changes in one message to the kernel. The socket must have space for all answers."""
_ACTIONS = {"replace": (0, netlink.CREATE_OR_REPLACE), "delete": (1, 0)}
"""For each action: the number to add to the message type _ADD_ROUTE or _ADD_NEIGHBOUR, and the message's flags."""
_ADD_ROUTE, _ADD_NEIGHBOUR = 24, 28
_BRIDGE_FAMILY = 7
_ON_DEVICE, _ON_BRIDGE = 0x02, 0x04
"""Flags: a forwarding entry is in the table of the device itself, or in the table of its bridge."""
_STATIC, _NO_ARP, _PERMANENT = 0x02, 0x40, 0x80
"""States of entries."""
_LOCAL_TABLE, _HOST_SCOPE, _LOCAL_ROUTE = 255, 254, 2
_DESTINATION, _MAC_ADDRESS, _ROUTE_DEVICE = 1, 2, 4
"""Attributes of entries."""

_NEIGHBOUR = struct.Struct("=BxxxiHBx")
_ROUTE = struct.Struct("=8BI")


def change_entries(lines: Sequence[str]) -> list[str]:
    """Run lines for `bridge -batch` and `ip -batch`. The lines must not depend on each other.

    Return the lines that did not run: those that the kernel has refused, and those that do not change an entry.
    """
    remaining = []
    with netlink.open_socket(netlink.ROUTE) as sock:
        for batch in batched(lines, _BATCH, strict=False):
            changes = [change for number, line in enumerate(batch) if (change := _change(line, number))]
            if changes:
                netlink.send(sock, b"".join(changes))
            responses = [message for _ in changes for message in netlink.receive(sock)]
            done = {response.sequence for response in responses if not response.error}
            remaining += [line for number, line in enumerate(batch) if number not in done]
    return remaining


def _change(line: str, number: int) -> bytes:
    """Return the message for the kernel; empty if the line does not change an entry of an existing device."""
    kind, action, key, *words = line.split()
    options = dict(zip(words[::2], words[1::2], strict=False))
    try:
        if kind == "fdb":
            state = _NO_ARP | (_STATIC if "static" in words else _PERMANENT)
            table = _ON_BRIDGE if "master" in words else _ON_DEVICE
            entry = _NEIGHBOUR.pack(_BRIDGE_FAMILY, socket.if_nametoindex(options["dev"]), state, table)
            return _message(_ADD_NEIGHBOUR, action, number, entry, _addresses(options.get("dst"), key))
        if kind == "neigh":
            entry = _NEIGHBOUR.pack(_family(key), socket.if_nametoindex(options["dev"]), _PERMANENT, 0)
            return _message(_ADD_NEIGHBOUR, action, number, entry, _addresses(key, options.get("lladdr")))
        if (kind, key) == ("route", "local"):
            address, _, device, *_ = words
            entry = _ROUTE.pack(
                socket.AF_INET, 32, 0, 0, _LOCAL_TABLE, int(ROUTE_PROTOCOL), _HOST_SCOPE, _LOCAL_ROUTE, 0
            )
            index = socket.if_nametoindex(device).to_bytes(4, sys.byteorder)
            return _message(_ADD_ROUTE, action, number, entry, [*_addresses(address, None), (_ROUTE_DEVICE, index)])
    except OSError:  # the device does not exist
        pass
    return b""


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _addresses(address: str | None, mac: str | None) -> Iterable[tuple[int, bytes]]:
    if address is not None:
        yield _DESTINATION, ip_address(address).packed
    if mac is not None:
        yield _MAC_ADDRESS, bytes.fromhex(mac.replace(":", ""))


def _message(kind: int, action: str, number: int, entry: bytes, attributes: Iterable[tuple[int, bytes]]) -> bytes:
    distance, flags = _ACTIONS[action]
    entry += b"".join(netlink.pack_attribute(*attribute) for attribute in attributes)
    return netlink.pack_request(kind + distance, flags | netlink.ACKNOWLEDGE, entry, number)
