"""Reads the state of a network namespace's TCP connections from the kernel (sock_diag)."""

import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import NamedTuple

from core.linux import netlink

_SOCK_DIAG = 4
"""The protocol NETLINK_SOCK_DIAG."""
_BY_FAMILY = 20
"""The message type SOCK_DIAG_BY_FAMILY."""
_INFO = 2
"""The attribute INET_DIAG_INFO, which has a `struct tcp_info`."""
_ESTABLISHED, _LISTEN = 1, 10
_REQUEST = struct.Struct("=BBBxI48x")
"""`struct inet_diag_req_v2`: family, protocol, attributes and states."""
_RESPONSE = struct.Struct("=BBxx2s2s16x16s12x4xII4xI")
"""`struct inet_diag_msg`: family, state, both ports, the remote address, the lengths of both queues, and the inode."""
_TCP_INFO = struct.Struct("=44xI4xI64xQQ")
"""`struct tcp_info`: the milliseconds since data was last sent and received, and the bytes in both directions."""
_INODE_COLUMN, _ACK_MODE_COLUMN = 9, 14
"""In /proc/net/tcp. The lowest bit of the mode is the kernel's flag `pingpong`."""
DELAYED_ACK = 0.05
"""Seconds after which the kernel has sent a delayed ACK in a local network."""


class Connection(NamedTuple):
    """A connection that a client has opened to a listening port."""

    port: int
    since_sent: float
    """Seconds since the server has last sent data, or else since the connection began."""
    since_received: float
    has_sent: bool
    received_bytes: int
    has_queued_data: bool
    """Whether the server has not read all data yet, or the client has not acknowledged all data."""
    is_interactive: bool = False
    """Whether the server has sent data just after it received some, and no delayed ACK has followed for lack of a
    response. It is read only with `has_equal_times`."""
    client_address: str = ""
    client_port: int = 0

    @property
    def has_received(self) -> bool:
        return self.received_bytes > 0

    @property
    def has_equal_times(self) -> bool:
        """Whether both sides have sent their last data in one tick of the kernel's clock, which takes up to 10 ms."""
        return self.has_sent and self.has_received and self.since_sent == self.since_received


def open_socket() -> socket.socket:
    """Return a socket for the network namespace of the calling thread. Raises OSError."""
    return netlink.open_socket(_SOCK_DIAG)


def incoming_connections(sock: socket.socket, pid: int) -> list[Connection]:
    """Return the established connections to listening ports. The process `pid` is in the socket's namespace.

    Raises OSError.
    """
    listening = set()
    connections = []
    for body in _dump(sock):
        family, state, port_bytes, client_port, client, unread, unacknowledged, inode = _RESPONSE.unpack_from(body)
        port = int.from_bytes(port_bytes, "big")
        info = dict(netlink.attributes(body[_RESPONSE.size :])).get(_INFO, b"")
        if state == _LISTEN:
            listening.add(port)
        elif len(info) >= _TCP_INFO.size:
            sent_ms, received_ms, sent_bytes, received_bytes = _TCP_INFO.unpack_from(info)
            connection = Connection(
                port=port,
                since_sent=sent_ms / 1000,
                since_received=received_ms / 1000,
                has_sent=sent_bytes > 0,
                received_bytes=received_bytes,
                has_queued_data=unread + unacknowledged > 0,
                client_address=_address(family, client),
                client_port=int.from_bytes(client_port, "big"),
            )
            connections.append((inode, connection))
    incoming = [(inode, connection) for inode, connection in connections if connection.port in listening]
    undecided = {inode for inode, connection in incoming if connection.has_equal_times}
    interactive = undecided.intersection(_interactive_inodes(pid)) if undecided else set()
    return [connection._replace(is_interactive=inode in interactive) for inode, connection in incoming]


def _address(family: int, packed: bytes) -> str:
    """Return the address as text. An IPv4 client of an IPv6 socket gets its IPv4 address."""
    if family == socket.AF_INET:
        return socket.inet_ntoa(packed[:4])
    address = IPv6Address(packed)
    return str(address.ipv4_mapped or address)


def _interactive_inodes(pid: int) -> Iterator[int]:
    """Yield the sockets with the flag `pingpong`, which sock_diag does not report."""
    lines = Path(f"/proc/{pid}/net/tcp").read_text().splitlines()
    with suppress(FileNotFoundError):  # the kernel has no IPv6
        lines += Path(f"/proc/{pid}/net/tcp6").read_text().splitlines()
    for columns in map(str.split, lines):
        if len(columns) > _ACK_MODE_COLUMN and int(columns[_ACK_MODE_COLUMN]) & 1:
            yield int(columns[_INODE_COLUMN])


def _dump(sock: socket.socket) -> Iterator[bytes]:
    states = 1 << _ESTABLISHED | 1 << _LISTEN
    for family in (socket.AF_INET, socket.AF_INET6):
        request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (_INFO - 1), states)
        yield from netlink.request(sock, _BY_FAMILY, netlink.DUMP, request)
