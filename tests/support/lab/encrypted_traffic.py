"""Captures and test traffic on the lab's hosts, and in their containers."""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TypeVar

from pyswarm.tools.dev import Host
from tests.support.lab.containers import Container
from tests.support.lab.encryption import Capture, Stream
from tests.support.system.namespaces import udp_client, udp_server
from worker.network.namespace import call_in

T = TypeVar("T")


def on_host(host: Host, function: Callable[[], T]) -> T:
    return call_in(Path(f"/proc/{host.pid}/ns/net"), function, host.name)


def in_container(container: Container, function: Callable[[], T]) -> T:
    return call_in(container.host.path(f"/proc/{container.pid}/ns/net"), function, container.id)


def address_of(container: Container) -> str:
    """Return the IPv4 address of a container that is in one network."""
    (address,) = container.run("ip -4 -o address show eth0 | awk '{ print $4 }' | cut -d/ -f1")
    return address


def captured(host: Host) -> closing[Capture]:
    return closing(on_host(host, Capture))


@contextmanager
def stream(sender: Container, receiver: Container) -> Iterator[Stream]:
    """Yield a stream whose first datagram has arrived."""
    server = in_container(receiver, lambda: udp_server(0))
    address = address_of(receiver)
    client = in_container(sender, lambda: udp_client(address, server.getsockname()[1]))
    with closing(Stream(client, server)) as found:
        found.wait()
        yield found
