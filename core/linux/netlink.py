"""Netlink, the socket interface of the kernel's network configuration: messages, attributes, requests and events."""

import errno
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

ROUTE, NETFILTER, GENERIC = 0, 12, 16
"""The protocols NETLINK_ROUTE, NETLINK_NETFILTER and NETLINK_GENERIC."""
ACKNOWLEDGE, DUMP, CREATE_OR_REPLACE = 0x4, 0x300, 0x500
"""Flags of requests."""
NESTED = 0x8000
"""The flag in the type of an attribute that contains attributes."""

_REQUEST = 0x1
_ERROR, _DONE = 2, 3
"""The types of the messages that end a response."""
_TYPE_MASK = 0x3FFF
"""The bits of an attribute's type. The others are flags."""
_FORCE_BUFFER_SIZE = 33
"""The socket option SO_RCVBUFFORCE."""
_EVENT_BUFFER_SIZE = 8 << 20
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
_STATUS = struct.Struct("=i")


class Message(NamedTuple):
    kind: int
    sequence: int
    """A response has the sequence number of its request."""
    sender: int
    """In an event, the port id of the socket that has caused it."""
    body: bytes

    @property
    def error(self) -> int:
        """The error number with which the kernel has refused a request; 0 for all other messages."""
        return -_STATUS.unpack_from(self.body)[0] if self.kind == _ERROR else 0


def open_socket(protocol: int) -> socket.socket:
    """Return a socket in the network namespace of the calling thread."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)


def pack_request(kind: int, flags: int, body: bytes, sequence: int = 1) -> bytes:
    return _HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags, sequence, 0) + body


def send(sock: socket.socket, requests: bytes) -> None:
    """Send one or more packed requests to the kernel."""
    sock.sendto(requests, (0, 0))


def receive(sock: socket.socket) -> list[Message]:
    """Return the messages of the next datagram."""
    data, offset, messages = sock.recv(1 << 16), 0, []
    while offset < len(data):
        size, kind, _, sequence, sender = _HEADER.unpack_from(data, offset)
        messages.append(Message(kind, sequence, sender, data[offset + _HEADER.size : offset + size]))
        offset += size + -size % 4
    return messages


def request(sock: socket.socket, kind: int, flags: int, body: bytes) -> Iterator[bytes]:
    """Send a request, and yield the bodies of the response's messages. Raises OSError if the kernel refuses it.

    `flags` must contain DUMP or ACKNOWLEDGE, because the kernel marks the end of only these responses.
    """
    send(sock, pack_request(kind, flags, body))
    while True:
        for message in receive(sock):
            if message.kind in (_ERROR, _DONE):
                if message.error:
                    raise OSError(message.error, os.strerror(message.error))
                return
            yield message.body


def pack_attribute(kind: int, value: bytes) -> bytes:
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the value of each attribute."""
    offset = 0
    while offset < len(data):
        size, kind = _ATTRIBUTE.unpack_from(data, offset)
        yield kind & _TYPE_MASK, data[offset + _ATTRIBUTE.size : offset + size]
        offset += size + -size % 4


def text(value: bytes) -> str:
    """Return the string in the value of an attribute."""
    return value.rstrip(b"\0").decode(errors="replace")


def first_text(data: bytes) -> str:
    """Return the string in the first attribute."""
    return text(next(attributes(data), (0, b""))[1])


class Subscription:
    """Receives the events of netlink groups in the network namespace of the calling thread. Raises OSError."""

    def __init__(self, protocol: int, groups: int) -> None:
        self.has_lost = False
        """Set when the kernel has dropped events, because they were not read in time."""
        self.socket = open_socket(protocol)
        self.socket.setblocking(False)
        with suppress(PermissionError):  # in a user namespace, the buffer keeps its default size
            self.socket.setsockopt(socket.SOL_SOCKET, _FORCE_BUFFER_SIZE, _EVENT_BUFFER_SIZE)
        try:
            self.socket.bind((0, groups))
        except OSError:
            self.socket.close()
            raise

    def messages(self) -> Iterator[Message]:
        """Yield the events that have arrived since the last call."""
        while True:
            try:
                yield from receive(self.socket)
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                self.has_lost = True

    def close(self) -> None:
        self.socket.close()
