"""Captures and test traffic on the lab's hosts, and in their containers."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from pyswarm.tools.dev import Host
from tests.support.lab.containers import Container
from tests.support.lab.encryption import MARKER, Capture, Stream
from tests.support.system.namespaces import udp_client, udp_server
from tests.support.waiting import wait_for
from worker.network.namespace import call_in


def on_host[T](host: Host, function: Callable[[], T]) -> T:
    return call_in(Path(f"/proc/{host.pid}/ns/net"), function, host.name)


def in_container[T](container: Container, function: Callable[[], T]) -> T:
    return call_in(container.host.path(f"/proc/{container.pid}/ns/net"), function, container.id)


def address_of(container: Container) -> str:
    """Return the IPv4 address of a container that is in one network."""
    (address,) = container.run("ip -4 -o address show eth0 | awk '{ print $4 }' | cut -d/ -f1")
    return address


def captured(host: Host) -> closing[Capture]:
    return closing(on_host(host, Capture))


@contextmanager
def stream(sender: Container, receiver: Container, size: int = 0) -> Iterator[Stream]:
    """Yield a stream whose first datagram has arrived."""
    server = in_container(receiver, lambda: udp_server(0))
    address = address_of(receiver)
    client = in_container(sender, lambda: udp_client(address, server.getsockname()[1]))
    with closing(Stream(client, server, size=size)) as found:
        found.wait()
        yield found


class Echoes:
    """Exchanges blocks of several full packets with port ECHO of a container with SERVER, until `close`."""

    _BLOCK = MARKER * 200

    def __init__(self, connection: socket.socket) -> None:
        self.count = 0
        self.longest = 0.0
        """The longest exchange, in seconds."""
        self.error: OSError | None = None
        self._connection = connection
        connection.settimeout(120)
        self._replies = connection.makefile("rb")
        self.server = self._replies.readline().decode().strip()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            while not self._closed.wait(0.05):
                began = time.monotonic()
                self._connection.sendall(self._BLOCK)
                if self._replies.read(len(self._BLOCK)) != self._BLOCK:
                    raise ConnectionResetError
                self.longest = max(self.longest, time.monotonic() - began)
                self.count += 1
        except OSError as error:
            self.error = error

    def check_goes_on(self) -> None:
        wanted = self.count + 3
        wait_for("further blocks return", lambda: self.error or self.count >= wanted)
        assert self.error is None

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        self._replies.close()
        self._connection.close()
