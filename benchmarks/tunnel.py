"""Measures what the kernel's WireGuard costs, and how long a conversion pauses a connection.

Run it with `python -m benchmarks.tunnel`, as root. It prints JSON. Two nodes are network namespaces. If this kernel has
no WireGuard, they run on Debian's kernel in QEMU, with one emulated processor.

  bulk     MB/s of a TCP connection between two containers, in a plain and in an encrypted network
  gaps_ms  the longest time between two datagrams of a stream with 50 a second: before a conversion, and during one
"""

import argparse
import json
import socket
import sys
import threading
import time
from contextlib import ExitStack, redirect_stdout
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.report import figures_in_turns, publish
from tests.support.system.qemu import run_in_qemu
from tests.support.system.tunnel_world import IS_USERSPACE, PLAIN, SECRET, World, address

SECONDS = 5.0
ROUNDS = 5
_BLOCK = bytes(1 << 20)
_RESULTS = "results: "


def bulk_rate(world: World, network: int) -> dict[str, float]:
    client, server = (world.nodes[number].containers[network] for number in (1, 2))
    with server.call(socket.create_server, ("", 0)) as listener:
        sender = client.call(socket.create_connection, (address(network, 2), listener.getsockname()[1]))
        receiver, _ = listener.accept()

    def send() -> None:
        with sender:
            while time.monotonic() < began + SECONDS:
                sender.sendall(_BLOCK)

    began, received, buffer = time.monotonic(), 0, bytearray(_BLOCK)
    threading.Thread(target=send).start()
    with receiver:
        while count := receiver.recv_into(buffer):
            received += count
    return {"bulk": received / 1e6 / (time.monotonic() - began)}


def gaps(world: World) -> dict[str, float]:
    with world.stream(PLAIN, 1, 2, size=1400) as stream:
        first = stream.wait()
        time.sleep(SECONDS)
        before, first = stream.longest_gap(first), stream.wait()
        for _ in world.convert():
            stream.wait()
        return {"before": round(1000 * before), "during": round(1000 * stream.longest_gap(first))}


def measure() -> dict[str, Any]:
    with ExitStack() as stack:
        world = World(stack, Path(stack.enter_context(TemporaryDirectory())))
        for number in (1, 2):
            world.nodes[number].containers[SECRET].ip("link set eth0 mtu 1390")
        ways = {"plain": partial(bulk_rate, world, PLAIN), "encrypted": partial(bulk_rate, world, SECRET)}
        return {**figures_in_turns(ways, ROUNDS, "per_s"), "gaps_ms": gaps(world)}


def measure_in_qemu() -> Any:
    script = 'modprobe -a br_netfilter wireguard && "$0" -m benchmarks.tunnel --guest'
    with redirect_stdout(sys.stderr):
        output = run_in_qemu(["sh", "-c", script, sys.executable], timeout=1500)
    return json.loads(output.partition(_RESULTS)[2].partition("\n")[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--guest", action="store_true", help=argparse.SUPPRESS)
    if parser.parse_args().guest:
        print(_RESULTS + json.dumps(measure()))
    elif IS_USERSPACE:
        publish("tunnel", measure_in_qemu())
    else:
        publish("tunnel", measure())


if __name__ == "__main__":
    main()
