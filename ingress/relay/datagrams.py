"""The sides (legs) of relayed UDP flows.

A leg writes the length before each datagram, because streams to other relays have no datagram
boundaries.
"""

import socket
import struct
from collections.abc import Iterator

from ingress.io.loop import READ, Loop
from ingress.relay.leg import Ended, Leg, end

MAX_READS = 64
"""The maximum number of datagrams that are read from one socket in a turn of the loop."""
MAX_DATAGRAM = 65535
MAX_QUEUED = 64 * 1024
"""The maximum number of unsent bytes per flow. Further datagrams are dropped."""

_LENGTH = struct.Struct("!H")


class Datagrams:
    """Splits the data of a stream into datagrams."""

    __slots__ = ("_rest",)

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: memoryview) -> Iterator[bytes]:
        """Yield the datagrams that `data` completes."""
        received = self._rest + data
        position = 0
        while len(received) - position >= _LENGTH.size:
            start = position + _LENGTH.size
            stop = start + _LENGTH.unpack_from(received, position)[0]
            if stop > len(received):
                break
            position = stop
            yield received[start:stop]
        self._rest = received[position:]


class Sender:
    """Passes datagrams to the flow's other leg. Drops datagrams while too much data is unsent."""

    __slots__ = ("_unsent",)

    def __init__(self) -> None:
        self._unsent = 0

    def send(self, other: Leg, datagram: bytes) -> bool:
        """Return false if the datagram was dropped."""
        if self._unsent >= MAX_QUEUED:
            return False
        data = _LENGTH.pack(len(datagram)) + datagram
        self._unsent += len(data)
        self._unsent -= other.write(memoryview(data))
        return True

    def on_forwarded(self, count: int) -> None:
        self._unsent -= count


class DatagramLeg:
    """The leg to a container's UDP port."""

    def __init__(self, loop: Loop, address: str, port: int) -> None:
        """Create a socket for the container. Raises OSError if there is no route to the container."""
        self._loop = loop
        self._sock = _connected(address, port)
        self._sender = Sender()
        self._datagrams = Datagrams()
        self._ended = False
        self.other: Leg | None = None
        self.on_ended: Ended | None = None

    def start(self) -> None:
        self._loop.watch(self._sock, READ, self)

    def ready(self, events: int) -> None:
        for _ in range(MAX_READS):
            if self.other is None:
                return
            try:
                datagram = self._sock.recv(MAX_DATAGRAM)
            except BlockingIOError:
                return
            except OSError:  # the container does not listen on the port, or has ended
                self._fail()
                return
            self._sender.send(self.other, datagram)

    def write(self, data: memoryview) -> int:
        for datagram in self._datagrams.feed(data):
            if self._ended:
                break
            try:
                self._sock.send(datagram)
            except BlockingIOError:
                continue  # the socket's buffer is full: drop the datagram
            except OSError:
                self._fail()
        return len(data)

    def on_forwarded(self, count: int) -> None:
        self._sender.on_forwarded(count)

    def finish(self) -> None:
        self._fail()

    def abort(self) -> None:
        if not self._ended:
            self._ended = True
            self._loop.discard(self._sock)
            end(self)

    def _fail(self) -> None:
        other = self.other
        self.abort()
        if other is not None:
            other.abort()


def _connected(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        sock.connect((address, port))
    except OSError:
        sock.close()
        raise
    return sock
