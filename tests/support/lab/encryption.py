"""Support for tests of encrypted networks: captures and test traffic."""

import socket
import struct
import threading
import time
from contextlib import suppress
from itertools import pairwise
from select import select

from core.ports import DATA_PATH_PORT
from tests.support.waiting import wait_for
from worker.network.peers.frames import ETHERTYPE
from worker.network.plan import mac_address

MARKER = b"a secret of the containers"
_ALL_PROTOCOLS = 3
_FORCE_BUFFER_SIZE = 33


class Capture:
    """Records the Ethernet frames of an interface in the calling thread's namespace, until `close`."""

    def __init__(self, interface: str = "eth0") -> None:
        self.frames: list[bytes] = []
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        self._socket.setsockopt(socket.SOL_SOCKET, _FORCE_BUFFER_SIZE, 32 << 20)
        self._socket.bind((interface, _ALL_PROTOCOLS))
        self._socket.settimeout(0.1)
        self._is_open = True
        self._thread = threading.Thread(target=self._record, daemon=True)
        self._thread.start()

    def _record(self) -> None:
        while self._is_open or select([self._socket], [], [], 0)[0]:
            with suppress(TimeoutError):
                self.frames.append(self._socket.recv(1 << 16))

    def close(self) -> None:
        self._is_open = False
        self._thread.join()
        self._socket.close()

    def count(self, data: bytes) -> int:
        """Return the number of frames that contain `data`."""
        return sum(data in frame for frame in self.frames)

    def to_port(self, port: int) -> list[bytes]:
        """Return the frames with IPv4 datagrams to this UDP port."""
        wanted = (b"\x08\x00", socket.IPPROTO_UDP, port.to_bytes(2, "big"))
        return [frame for frame in self.frames if (frame[12:14], frame[23], frame[36:38]) == wanted]

    def vxlan_data(self) -> list[bytes]:
        """Return the VXLAN packets other than the nodes' probes, which a plain ingress network always carries."""
        return [frame for frame in self.to_port(DATA_PATH_PORT) if frame[62:64] != ETHERTYPE.to_bytes(2)]


class Stream:
    """Sends numbered datagrams with MARKER in one direction, and records their arrival, until `close`.

    `receiver` must be bound, and `sender` connected to it. Without responses, only the sender can begin a handshake.
    Datagrams are padded to `size` bytes.
    """

    def __init__(self, sender: socket.socket, receiver: socket.socket, period: float = 0.01, size: int = 0) -> None:
        self._padded = MARKER.ljust(size - 4)
        self.sent = 0
        self.arrivals: dict[int, float] = {}
        self._sender, self._receiver, self._period = sender, receiver, period
        self._closed = threading.Event()
        receiver.settimeout(0.1)
        self._threads = [threading.Thread(target=function, daemon=True) for function in (self._send, self._receive)]
        for thread in self._threads:
            thread.start()

    def _send(self) -> None:
        while not self._closed.wait(self._period):
            with suppress(OSError):  # an ICMP error about an earlier datagram
                self._sender.send(self._padded + struct.pack("!I", self.sent))
            self.sent += 1

    def _receive(self) -> None:
        while not self._closed.is_set():
            with suppress(TimeoutError):
                self.arrivals[int.from_bytes(self._receiver.recv(1 << 16)[-4:], "big")] = time.monotonic()

    def wait(self) -> int:
        """Wait until a datagram arrives that was sent after this call. Return its number."""
        first = self.sent + 1
        wait_for("a datagram arrives", lambda: max(tuple(self.arrivals), default=-1) >= first)
        return max(tuple(self.arrivals))

    def lost(self, first: int, last: int) -> int:
        return sum(number not in self.arrivals for number in range(first, last))

    def longest_gap(self, first: int) -> float:
        """Return the longest time in seconds between two arrivals, from datagram `first` on."""
        times = sorted(at for number, at in tuple(self.arrivals.items()) if number >= first)
        return max(later - earlier for earlier, later in pairwise(times))

    def close(self) -> None:
        self._closed.set()
        for thread in self._threads:
            thread.join()
        self._sender.close()
        self._receiver.close()


def arrives(server: socket.socket, timeout: float) -> bool:
    """Return whether `server` receives a datagram with MARKER within `timeout` seconds."""
    server.settimeout(timeout)
    try:
        return server.recv(2000).startswith(MARKER)
    except TimeoutError:
        return False


def vxlan_frame(vni: int, source: str, destination: str, port: int) -> bytes:
    """Return the payload of a VXLAN packet, with a datagram that contains MARKER from one container to another."""
    datagram = struct.pack("!4H", port, port, 8 + len(MARKER), 0) + MARKER
    header = struct.pack("!BxH4xBB2x", 0x45, 20 + len(datagram), 64, socket.IPPROTO_UDP)
    header += socket.inet_aton(source) + socket.inet_aton(destination)
    checksum = 0xFFFF - sum(struct.unpack("!10H", header)) % 0xFFFF
    macs = bytes.fromhex((mac_address((destination,)) + mac_address((source,))).replace(":", ""))
    packet = header[:10] + checksum.to_bytes(2, "big") + header[12:] + datagram
    return struct.pack("!II", 0x08 << 24, vni << 8) + macs + b"\x08\x00" + packet
