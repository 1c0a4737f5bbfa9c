"""Slows the connection between one of the lab's hosts and its switch, for kernels without netem.

The function `slow_link` runs this module as a program in the switch's network namespace.
"""

import contextlib
import fcntl
import heapq
import itertools
import os
import random
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator

from pyswarm.tools.dev import Lab

TUNSETIFF, IFF_TAP, IFF_NO_PI, IFF_VNET_HDR = 0x400454CA, 0x0002, 0x1000, 0x4000
SOL_PACKET, PACKET_VNET_HDR, ETH_P_ALL, PACKET_OUTGOING = 263, 15, 0x0003, 4
LARGEST = 1 << 17


@contextlib.contextmanager
def slow_link(lab: Lab, host: str, delay: float, loss: float) -> Iterator[None]:
    """Delay all packets of `host` by `delay` seconds, and drop the share `loss` of them."""
    command = ["ip", "netns", "exec", f"{lab.config.name}-switch", sys.executable, "-m", __name__]
    with subprocess.Popen([*command, host, str(delay), str(loss)], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline()
            yield
        finally:
            process.terminate()


def open_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI | IFF_VNET_HDR))
    return tap


def open_port(name: str) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
    # The tap's packets begin with a virtio-net header, which describes checksums and segmentation that are
    # still to be done. This option adds the same header to the port's packets.
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    port.bind((name, ETH_P_ALL))
    return port


def forward(port: socket.socket, tap: int, delay: float, loss: float) -> None:
    waiting: list[tuple[float, int, bool, bytes]] = []
    number = itertools.count()
    while True:
        timeout = max(0.0, waiting[0][0] - time.monotonic()) if waiting else None
        ready = select.select([port.fileno(), tap], [], [], timeout)[0]
        due = time.monotonic() + delay
        for source in ready:
            with contextlib.suppress(BlockingIOError):
                if from_host := source == port.fileno():
                    packet, sender = port.recvfrom(LARGEST)
                    if sender[2] == PACKET_OUTGOING:
                        continue
                else:
                    packet = os.read(tap, LARGEST)
                if random.random() >= loss:
                    heapq.heappush(waiting, (due, next(number), from_host, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            _, _, from_host, packet = heapq.heappop(waiting)
            with contextlib.suppress(OSError):  # a full queue drops packets, as in a real network
                os.write(tap, packet) if from_host else port.send(packet)


def main() -> None:
    host, delay, loss = sys.argv[1], float(sys.argv[2]), float(sys.argv[3])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    tap, port = open_tap(f"slow-{host}"), open_port(host)
    ip = ("ip", "link", "set")
    subprocess.run([*ip, host, "nomaster", "promisc", "on"], check=True)
    subprocess.run([*ip, f"slow-{host}", "master", "br0", "up"], check=True)
    print("ready", flush=True)
    try:
        forward(port, tap, delay, loss)
    finally:
        subprocess.run([*ip, host, "master", "br0", "promisc", "off"], check=True)


if __name__ == "__main__":
    main()
