"""The packet socket of the probes. It notices the frames that this node loses itself."""

import socket
import struct
from contextlib import suppress
from typing import NamedTuple

from core.clock import SECOND
from worker.network.peers import frames
from worker.network.peers.frames import Frame

_BUFFER_SIZE = 2 << 20
"""The kernel doubles it. Some drivers charge 4 kB for a response, and probes to a dead node stay in the send buffer
for the 3 s in which ARP looks for it."""
_MOST_READ = 1000
"""A round has fewer responses. The limit keeps a flood of other frames from blocking the event loop."""
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_SO_TIMESTAMPNS = 35
"""Lets the kernel note when a frame arrives, because frames are read only at the end of a round."""
_SOL_PACKET, _PACKET_STATISTICS = 263, 6
_TIMESTAMP = struct.Struct("@ll")
_STATISTICS = struct.Struct("@II")
"""The frames that have arrived, and those that were dropped. Reading them sets both to zero."""


class Received(NamedTuple):
    frames: list[Frame]
    is_complete: bool
    """False if further frames were dropped, or are still in the socket."""


class ProbeSocket:
    def __init__(self) -> None:
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = socket.socket(socket.AF_PACKET, kind, socket.htons(frames.ETHERTYPE))
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
        with suppress(PermissionError):  # in a user namespace, the buffers keep their default size
            for option in (_SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
                self._socket.setsockopt(socket.SOL_SOCKET, option, _BUFFER_SIZE)

    def send(self, content: bytes, device: str) -> None:
        """Raises OSError if the frame has not left this node."""
        self._socket.sendto(content, (device, frames.ETHERTYPE))

    def receive(self) -> Received:
        """Return the frames that have arrived since the last call."""
        found: list[Frame] = []
        for _ in range(_MOST_READ):
            try:
                frame = self._read()
            except BlockingIOError:
                return Received(found, is_complete=not self._has_dropped())
            if frame is not None:
                found.append(frame)
        return Received(found, is_complete=False)

    def close(self) -> None:
        self._socket.close()

    def _read(self) -> Frame | None:
        data, ancillary, _, _ = self._socket.recvmsg(frames.SIZE, socket.CMSG_SPACE(_TIMESTAMP.size))
        seconds, nanoseconds = _TIMESTAMP.unpack(ancillary[0][2])
        return frames.parse(data, seconds * SECOND + nanoseconds)

    def _has_dropped(self) -> bool:
        _, dropped = _STATISTICS.unpack(self._socket.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, _STATISTICS.size))
        return bool(dropped)
