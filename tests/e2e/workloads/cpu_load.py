"""A load of a fixed number of CPUs, which a published port spreads over the tasks of a service on the lab's hosts."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import CONFIG
from tests.support.lab.routes import compose_backend

_RATE = 20
"""Requests per second."""
_TIMEOUT = 2.0


def compose_cpu_server(port: int, **environment: object) -> dict[str, Any]:
    """Return a service of a compose file that runs `cpu_server.py`, and publishes it on `port`."""
    backend = compose_backend()
    return {
        "image": backend["image"],
        "command": [
            *backend["command"][:-1],
            str(Path(__file__).resolve().parents[2] / "support/processes/cpu_server.py"),
        ],
        "volumes": backend["volumes"],
        "environment": {name: str(value) for name, value in environment.items()},
        "ports": [f"{port}:80"],
        "deploy": backend["deploy"],
    }


@contextmanager
def at_fixed_rate(send: Callable[[], object], rate: float = _RATE) -> Iterator[None]:
    """Call `send` this often per second until the block ends, however long each call takes."""
    stopped = threading.Event()

    def run() -> None:
        with ThreadPoolExecutor(int(2 * rate * _TIMEOUT)) as pool:
            due = time.monotonic()
            while not stopped.wait(max(0.0, due - time.monotonic())):
                pool.submit(send)
                due += 1 / rate

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


@contextmanager
def _cpu_priority() -> Iterator[None]:
    """Give the lab's hosts the CPU time that they ask for, also while other tests keep the machine busy."""
    files = (Path("/sys/fs/cgroup/cpu", CONFIG.name, "cpu.shares"), Path("/sys/fs/cgroup", CONFIG.name, "cpu.weight"))
    weight = next(file for file in files if file.exists())
    usual = weight.read_text()
    weight.write_text(str(20 * int(usual)))
    try:
        yield
    finally:
        weight.write_text(usual)


@contextmanager
def cpu_load(address: str, port: int, cpus: float) -> Iterator[None]:
    """Make the tasks behind a published port use this number of CPUs together, until the block ends."""

    def send() -> None:
        # Requests fail while tests break nodes.
        with suppress(OSError), socket.create_connection((address, port), _TIMEOUT) as connection:
            connection.sendall(str(cpus / _RATE).encode())
            connection.recv(1)

    with _cpu_priority(), at_fixed_rate(send):
        yield
