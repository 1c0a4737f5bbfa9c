"""Reads the state of a network namespace's TCP connections from the kernel (sock_diag)."""

import socket
import struct
from collections.abc import Iterator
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
_RESPONSE = struct.Struct("=xBxx2s46x4xII8x")
"""`struct inet_diag_msg`: state, local port, and the lengths of both queues."""
_TCP_INFO = struct.Struct("=44xI4xI64xQQ")
"""`struct tcp_info`: the milliseconds since data was last sent and received, and the bytes in both directions."""


class Connection(NamedTuple):
    """A connection that a client has opened to a listening port."""

    port: int
    since_sent: float
    """Seconds since the server has last sent data, or else since the connection began."""
    since_received: float
    has_sent: bool
    has_received: bool
    has_queued_data: bool
    """Whether the server has not read all data yet, or the client has not acknowledged all data."""


def open_socket() -> socket.socket:
    """Return a socket for the network namespace of the calling thread. Raises OSError."""
    return netlink.open_socket(_SOCK_DIAG)


def incoming_connections(sock: socket.socket) -> list[Connection]:
    """Return the established connections to listening ports. Raises OSError."""
    listening = set()
    connections = []
    for body in _dump(sock):
        state, port_bytes, unread, unacknowledged = _RESPONSE.unpack_from(body)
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
                has_received=received_bytes > 0,
                has_queued_data=unread + unacknowledged > 0,
            )
            connections.append(connection)
    return [connection for connection in connections if connection.port in listening]


def _dump(sock: socket.socket) -> Iterator[bytes]:
    states = 1 << _ESTABLISHED | 1 << _LISTEN
    for family in (socket.AF_INET, socket.AF_INET6):
        request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (_INFO - 1), states)
        yield from netlink.request(sock, _BY_FAMILY, netlink.DUMP, request)
