"""The PROXY protocol: its headers, and relays that send them to tasks."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.model import IngressAck, IngressState
from ingress.client import RelayPorts
from ingress.control import Settings
from ingress.relay.proxy_protocol import proxy_header
from tests.support.ports import free_port
from tests.support.servers.relays import Relays, Server, echoed, published, relays

pytestmark = pytest.mark.slow
SIGNATURE = bytes.fromhex("0d0a0d0a000d0a515549540a")
CLIENT = "127.0.0.9"


@pytest.mark.parametrize(
    ("version", "client", "address", "expected"),
    [
        (1, "192.0.2.7", "198.51.100.1", b"PROXY TCP4 192.0.2.7 198.51.100.1 56324 443\r\n"),
        (1, "::ffff:192.0.2.7", "::ffff:198.51.100.1", b"PROXY TCP4 192.0.2.7 198.51.100.1 56324 443\r\n"),
        (1, "2001:db8::7", "2001:db8::1", b"PROXY TCP6 2001:db8::7 2001:db8::1 56324 443\r\n"),
        (2, "192.0.2.7", "198.51.100.1", SIGNATURE + bytes.fromhex("2111000c c0000207 c6336401 dc0401bb")),
        (
            2,
            "::ffff:192.0.2.7",
            "::ffff:198.51.100.1",
            SIGNATURE + bytes.fromhex("2111000c c0000207 c6336401 dc0401bb"),
        ),
        (
            2,
            "2001:db8::7",
            "2001:db8::1",
            SIGNATURE
            + bytes.fromhex("21210024 20010db8000000000000000000000007 20010db8000000000000000000000001 dc0401bb"),
        ),
    ],
)
def test_header_has_the_bytes_of_the_specification(version: int, client: str, address: str, expected: bytes) -> None:
    assert proxy_header(version, (client, 56324), (address, 443)) == expected


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    """Nodes 2 and 3, each with a relay."""
    async with relays() as started:
        await started.start(2)
        await started.start(3)
        yield started


def proxied(proxy_version: int, state: IngressState) -> IngressState:
    return replace(state, ports=tuple(replace(port, proxy_protocol=proxy_version) for port in state.ports))


async def received(node: int, port: int, data: bytes = b"") -> tuple[bytes, bytes]:
    """Send `data` from CLIENT. Return the bytes that the task has received, and the expected header."""
    reader, writer = await asyncio.open_connection(f"127.0.0.{node}", port, local_addr=(CLIENT, 0))
    own = writer.get_extra_info("sockname")
    await reader.readline()
    writer.write(data)
    writer.write_eof()
    echo = await reader.read()
    writer.close()
    return echo, f"PROXY TCP4 {CLIENT} 127.0.0.{node} {own[1]} {port}\r\n".encode()


@pytest.mark.parametrize("node", [2, 3])
async def test_header_is_sent_before_the_data_by_every_node(cluster: Relays, node: int) -> None:
    port = free_port()
    await cluster.apply(proxied(1, published(1, port, await Server("a", 3).start())))
    for data in (b"", b"hello", bytes(1_000_000)):
        echo, header = await received(node, port, data)
        assert echo == header + data


async def test_task_receives_one_header_if_other_tasks_are_dead(cluster: Relays) -> None:
    port = free_port()
    dead = [await Server("dead here", 2).start(), await Server("dead there", 3).start()]
    await cluster.apply(proxied(1, published(1, port, *dead, await Server("alive", 3).start())))
    for server in dead:
        await server.stop()
    for node in (2, 3) * 3:
        echo, header = await received(node, port, b"hello")
        assert echo == header + b"hello"
    assert (await cluster.ports[2].stats())["retried"] > 0


async def test_change_of_the_protocol_version_applies_to_new_connections(cluster: Relays) -> None:
    port = free_port()
    state = published(1, port, await Server("a", 3).start())
    await cluster.apply(state)
    assert await echoed(2, port, b"hello") == b"hello"
    await cluster.apply(proxied(2, replace(state, version=2)))
    echo = await echoed(2, port, b"hello")
    assert echo.startswith(SIGNATURE)
    assert echo[28:] == b"hello"
    await cluster.apply(replace(state, version=3))
    assert await echoed(2, port, b"hello") == b"hello"


async def test_header_is_sent_only_for_ports_with_the_proxy_protocol(cluster: Relays) -> None:
    one, two = free_port(), free_port()
    server = await Server("a", 3).start()
    ports = (*proxied(2, published(1, one, server)).ports, *published(1, two, server).ports)
    await cluster.apply(IngressState(1, ports, ("node2", "node3")))
    assert (await echoed(2, one, b"hello")).startswith(SIGNATURE)
    assert await echoed(2, two, b"hello") == b"hello"


async def test_header_has_ipv4_addresses_for_ipv4_clients_of_a_dual_stack_relay() -> None:
    async with relays() as cluster:
        credentials = cluster.issuer.credentials("node2")
        ports = cluster.ports[2] = RelayPorts(cluster.path(2), credentials, Settings(relay_port=cluster.relay_port))
        await ports.start()
        port = free_port()
        assert await ports.apply(proxied(1, published(1, port, await Server("a", 2).start()))) == IngressAck(1)
        echo, header = await received(2, port)
        assert echo == header
