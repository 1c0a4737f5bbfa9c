"""Published ports with a host address, served by a real relay process."""

import asyncio
import socket
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.host_addresses import ANY_IPV4, ANY_IPV6
from core.model import IngressState, PortError, Protocol, PublishedPort
from ingress import control
from ingress.client import RelayPorts
from ingress.control import Settings
from tests.support.ports import free_port
from tests.support.servers.relays import Relays, Server, relays

pytestmark = pytest.mark.slow
ADDRESSES = ("127.0.0.2", "127.0.0.3", "::1")


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    async with relays() as made:
        await start(made)
        yield made


async def start(cluster: Relays) -> None:
    """Start the relay of node 2, which publishes ports on all addresses."""
    settings = Settings(relay_address="127.0.0.2", relay_port=cluster.relay_port)
    cluster.ports[2] = RelayPorts(cluster.path(2), cluster.issuer.credentials("node2"), settings)
    await cluster.ports[2].start()


def state(version: int, port: int, servers: dict[str, Server]) -> IngressState:
    """Return a state with a TCP and a UDP port for each host address in `servers`."""
    ports = (
        PublishedPort(server.name, protocol, port, (server.backend(),), host_ip=address)
        for address, server in servers.items()
        for protocol in (Protocol.TCP, Protocol.UDP)
    )
    return IngressState(version, tuple(ports), ("node2",))


async def answers(port: int) -> dict[str, str]:
    """Return the name of the task that answers on each address. Check that UDP is bound on the same addresses."""
    found = {}
    for address in ADDRESSES:
        try:
            reader, writer = await asyncio.open_connection(address, port)
        except ConnectionRefusedError:
            assert not is_bound(address, port)
            continue
        found[address] = (await reader.readline()).decode().strip()
        writer.close()
        assert is_bound(address, port)
    return found


def udp_socket(address: str) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)


def is_bound(address: str, port: int) -> bool:
    with udp_socket(address) as sock:
        try:
            sock.bind((address, port))
        except OSError:
            return True
    return False


async def test_port_answers_only_on_its_current_host_address(cluster: Relays) -> None:
    port, server = free_port(), await Server("a", 2).start()
    steps = [
        ("", ADDRESSES),
        ("127.0.0.2", ["127.0.0.2"]),
        (ANY_IPV4, ["127.0.0.2", "127.0.0.3"]),
        ("::1", ["::1"]),
        (ANY_IPV6, ["::1"]),
        ("192.0.2.77", []),  # an address that this node does not have is no error
        ("2001:db8::77", []),
        ("", ADDRESSES),
    ]
    for version, (address, expected) in enumerate(steps, 1):
        await cluster.apply(state(version, port, {address: server}))
        assert await answers(port) == dict.fromkeys(expected, "a"), address


async def test_services_share_a_port_on_different_addresses(cluster: Relays) -> None:
    port = free_port()
    a, b, c = [await Server(name, 2).start() for name in "abc"]
    shared = state(1, port, {"127.0.0.2": a, "127.0.0.3": b, ANY_IPV6: c})
    await cluster.apply(shared)
    assert await answers(port) == {"127.0.0.2": "a", "127.0.0.3": "b", "::1": "c"}
    await cluster.apply(replace(shared, version=2, ports=shared.ports[2:]))
    assert await answers(port) == {"127.0.0.3": "b", "::1": "c"}


async def test_only_the_address_that_another_program_uses_has_an_error(cluster: Relays) -> None:
    port, server = free_port(), await Server("a", 2).start()
    with udp_socket("127.0.0.3") as other:
        other.bind(("127.0.0.3", port))
        ack = await cluster.ports[2].apply(state(1, port, {"127.0.0.2": server, "127.0.0.3": server}))
    message = f"port 127.0.0.3:{port}/udp cannot be served: another program on this node uses it"
    assert ack.errors == (PortError(port, message, Protocol.UDP, "127.0.0.3"),)


@pytest.mark.parametrize(("before", "after"), [("", "::1"), ("", ANY_IPV6), (ANY_IPV6, ANY_IPV6)])
async def test_new_relay_uses_an_inherited_socket_only_for_the_same_address(
    cluster: Relays, monkeypatch: pytest.MonkeyPatch, before: str, after: str
) -> None:
    port, server = free_port(), await Server("a", 2).start()
    await cluster.apply(state(1, port, {before: server}))
    await cluster.ports[2].stop()
    monkeypatch.setattr(control, "VERSION", control.VERSION + 1)
    await start(cluster)
    await cluster.apply(state(2, port, {after: server}))
    assert await answers(port) == {"::1": "a"}
