"""Receives the kernel's events about changes of nftables, which include the changes of iptables-nft."""

import errno
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress

from core.linux.host_changes import TableChange

_NETFILTER, _NFTABLES_GROUP = 12, 1 << 6
"""The netlink protocol NETLINK_NETFILTER, and the bit of its group NFNLGRP_NFTABLES."""
_FORCE_BUFFER_SIZE = 33
"""The socket option SO_RCVBUFFORCE."""
_BUFFER_SIZE = 8 << 20
_NEW_GENERATION = 15
"""The message that ends a transaction. All other messages begin with the name of a table."""
_FAMILIES = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_HEADER = struct.Struct("=IH6xI")
_NAME_SIZE = struct.Struct("=H")
_NAME_OFFSET = 4


class Subscription:
    """Receives the events of netlink groups in the network namespace of the calling thread. Raises OSError."""

    def __init__(self, protocol: int, groups: int) -> None:
        self.has_lost = False
        """Set when the kernel has dropped events, because they were not read in time."""
        self.socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
        with suppress(PermissionError):  # in a user namespace, the buffer keeps its default size
            self.socket.setsockopt(socket.SOL_SOCKET, _FORCE_BUFFER_SIZE, _BUFFER_SIZE)
        try:
            self.socket.bind((0, groups))
        except OSError:
            self.socket.close()
            raise

    def messages(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the type, the sender and the body of each message that has arrived."""
        while True:
            try:
                data, offset = self.socket.recv(1 << 16), 0
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                self.has_lost = True
                continue
            while offset < len(data):
                size, kind, sender = _HEADER.unpack_from(data, offset)
                yield kind, sender, data[offset + _HEADER.size : offset + size]
                offset += size + -size % 4

    def close(self) -> None:
        self.socket.close()


class FilterEvents(Subscription):
    def __init__(self) -> None:
        super().__init__(_NETFILTER, _NFTABLES_GROUP)

    def changes(self) -> frozenset[TableChange]:
        """Return the changes since the last call."""
        return frozenset(
            TableChange(f"{_FAMILIES.get(body[0], '')} {first_name(body[_NAME_OFFSET:])}", sender)
            for kind, sender, body in self.messages()
            if kind & 0xFF != _NEW_GENERATION
        )


def first_name(attributes: bytes) -> str:
    """Return the text in the first of the netlink attributes."""
    (size,) = _NAME_SIZE.unpack_from(attributes)
    return attributes[4:size].rstrip(b"\0").decode(errors="replace")
