"""Opens SCTP associations with raw sockets, because many kernels have no SCTP sockets. Needs root.

An association begins with four packets: INIT, INIT ACK, COOKIE ECHO and COOKIE ACK.
"""

import socket
import struct
import threading
from itertools import count
from typing import NamedTuple

INIT, INIT_ACK, COOKIE_ECHO, COOKIE_ACK = 1, 2, 10, 11
_HEADER = struct.Struct("!HHI")
_CHUNK = struct.Struct("!BBH")
_INIT = struct.Struct("!IIHHI")
_CLIENT_TAG, _SERVER_TAG = 0x1111, 0x2222
"""Each packet after INIT contains the tag of its receiver."""
_SOURCE_PORTS = count(40_000)
_TIMEOUT = 10.0


class Packet(NamedTuple):
    source: int
    """The sender's port."""
    target: int
    """The receiver's port."""
    tag: int
    kind: int
    text: str
    """The end of the packet. Connection tracking ignores this text."""


def encode(packet: Packet) -> bytes:
    tag = {INIT: _CLIENT_TAG, INIT_ACK: _SERVER_TAG}.get(packet.kind)
    value = (_INIT.pack(tag, 65536, 1, 1, 1) if tag else b"") + packet.text.encode()
    chunk = _CHUNK.pack(packet.kind, 0, _CHUNK.size + len(value)) + value + bytes(-len(value) % 4)
    header = _HEADER.pack(packet.source, packet.target, packet.tag)
    checksum = crc32c(header + bytes(4) + chunk)
    return header + struct.pack("<I", checksum) + chunk


def decode(data: bytes) -> Packet:
    """`data` begins with the IPv4 header. Raises AssertionError if the checksum is wrong."""
    data = data[(data[0] & 15) * 4 :]
    source, target, tag = _HEADER.unpack_from(data)
    assert struct.unpack_from("<I", data, 8)[0] == crc32c(data[:8] + bytes(4) + data[12:])
    kind, _, size = _CHUNK.unpack_from(data, 12)
    start = 16 + (_INIT.size if kind in (INIT, INIT_ACK) else 0)
    return Packet(source, target, tag, kind, data[start : 12 + size].decode())


def crc32c(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value ^ 0xFFFFFFFF


def serve_sctp(name: str) -> None:
    """Start a thread that accepts associations on all ports. Answers end with `name` and the client's address."""
    server = _open()

    def serve() -> None:
        while True:
            data, (client, _) = server.recvfrom(2000)
            packet = decode(data)
            kind, tag = (INIT_ACK, _CLIENT_TAG) if packet.kind == INIT else (COOKIE_ACK, _CLIENT_TAG)
            response = Packet(packet.target, packet.source, tag, kind, f"{name} {client}")
            server.sendto(encode(response), (client, 0))

    threading.Thread(target=serve, daemon=True).start()


class Association:
    """Raises OSError if the host refuses the association."""

    def __init__(self, address: str, port: int) -> None:
        self._socket = _open()
        self._socket.settimeout(_TIMEOUT)
        self._socket.connect((address, 0))
        self._ports = next(_SOURCE_PORTS), port
        self.server = self._ask(INIT, 0)
        """The server's response: its name and the client's address."""

    def confirm(self) -> str:
        """Complete the association, and return the server's second response."""
        return self._ask(COOKIE_ECHO, _SERVER_TAG)

    def close(self) -> None:
        self._socket.close()

    def _ask(self, kind: int, tag: int) -> str:
        source, target = self._ports
        self._socket.send(encode(Packet(source, target, tag, kind, "")))
        response = decode(self._socket.recv(2000))
        assert (response.source, response.target, response.kind) == (target, source, kind + 1)
        return response.text


def _open() -> socket.socket:
    return socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_SCTP)
