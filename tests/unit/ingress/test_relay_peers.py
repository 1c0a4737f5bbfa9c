"""Connections between relays: which nodes are accepted, and which tasks they can reach."""

import asyncio
import socket
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from identity.model import PemBundle
from ingress.client import RelayPorts
from ingress.relay.frames import DATA, GOAWAY, OPEN, OPENED, REFUSED, open_payload
from ingress.relay.peer_listener import MAX_HANDSHAKES
from tests.support.data.certificates import DAY, Issuer
from tests.support.ports import free_port
from tests.support.servers.relays import Peer, Relays, Server, ask, published, relays
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    """Start a relay on node 2. The tests connect to it as node 3."""
    async with relays() as started:
        await started.start(2)
        yield started


def node3(cluster: Relays) -> PemBundle:
    return cluster.issuer.credentials("node3").bundle


async def peer(cluster: Relays, shown: PemBundle) -> Peer:
    return await Peer.connect(2, cluster.relay_port, shown)


async def served(cluster: Relays, shown: PemBundle, server: Server) -> bool:
    """Return whether node 2 accepts the certificate `shown` and connects a stream to the task."""
    try:
        caller = await peer(cluster, shown)
    except OSError:
        return False
    caller.send(OPEN, 1, open_payload(server.name, server.port))
    frame = await caller.receive()
    await caller.close()
    return frame is not None and frame[0] == OPENED


async def test_relay_connects_another_node_to_a_task(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    caller = await peer(cluster, node3(cluster))
    caller.send(OPEN, 1, open_payload("a", server.port))
    assert await caller.receive() == (OPENED, 1, b"")
    assert await caller.receive() == (DATA, 1, b"a\n")
    await caller.close()


@pytest.mark.parametrize("wrong", ["foreign root", "other cluster", "expired", "not yet valid", "unknown node"])
async def test_peers_with_a_wrong_certificate_are_refused(cluster: Relays, wrong: str) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    issuer = cluster.issuer
    shown = {
        "foreign root": lambda: foreign(issuer, "node3"),
        "other cluster": lambda: issuer.credentials("node3", cluster_id="another").bundle,
        "expired": lambda: issuer.credentials("node3", now=time.time_ns() - 3 * DAY).bundle,
        "not yet valid": lambda: issuer.credentials("node3", now=time.time_ns() + 3 * DAY, with_start_date=True).bundle,
        "unknown node": lambda: issuer.credentials("node4").bundle,
    }[wrong]()
    assert not await served(cluster, shown, server)
    assert await served(cluster, node3(cluster), server)
    assert server.connections == 1
    assert (await cluster.ports[2].stats())["refused_peers"] == 1


def foreign(issuer: Issuer, node_id: str) -> PemBundle:
    """Return a certificate from another root with the same name as the cluster's root."""
    other = Issuer(issuer.cluster_id).credentials(node_id)
    return replace(other.bundle, root=issuer.root)


async def test_removed_node_is_disconnected_immediately(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    port = free_port()
    await cluster.apply(published(1, port, server))
    caller = await peer(cluster, node3(cluster))
    caller.send(OPEN, 1, open_payload("a", server.port))
    assert await caller.receive() == (OPENED, 1, b"")
    await cluster.apply(published(2, port, server, nodes=(2,)))
    while await caller.receive() is not None:
        continue
    await caller.close()
    assert not await served(cluster, node3(cluster), server)


async def test_only_published_tasks_can_be_reached(cluster: Relays) -> None:
    listed, unlisted = await Server("a", 2).start(), await Server("b", 2).start()
    port = free_port()
    await cluster.apply(published(1, port, listed))
    caller = await peer(cluster, node3(cluster))
    requests = [("b", unlisted.port), ("a", unlisted.port), ("", 22), ("a", 0), ("127.0.0.1", 22), ("a" * 64, 1)]
    for number, (task, target) in enumerate(((task or "?", port) for task, port in requests), start=1):
        caller.send(OPEN, number, open_payload(task, target))
        assert await caller.receive() == (REFUSED, number, b"")
    await caller.close()
    assert (listed.connections, unlisted.connections) == (0, 0)


async def test_relay_with_the_certificate_of_another_node_gets_no_clients(cluster: Relays) -> None:
    """Node 4 has taken over node 3's address."""
    await cluster.start(3, cluster.issuer.credentials("node4"))
    port = free_port()
    theirs, own = await Server("theirs", 3).start(), await Server("own", 2).start()
    await cluster.apply(published(1, port, theirs, own, nodes=(2, 3, 4)))
    assert [await ask(2, port) for _ in range(4)] == ["own"] * 4
    assert theirs.connections == 0


async def test_rotated_credentials_apply_only_to_new_streams() -> None:
    async with relays() as cluster:
        for node in (2, 3):
            await cluster.start(node)
        port = free_port()
        await cluster.apply(published(1, port, await Server("a", 3).start()))
        reader, writer = await asyncio.open_connection("127.0.0.2", port)
        assert await reader.readline() == b"a\n"
        new = Issuer(cluster.issuer.cluster_id)
        await cluster.ports[3].rotate(new.credentials("node3"))
        with pytest.raises(ConnectionError):
            await ask(2, port)  # the two nodes trust different roots now
        await cluster.ports[2].rotate(new.credentials("node2"))
        assert await ask(2, port) == "a"
        writer.write(b"x")
        assert await reader.readexactly(1) == b"x"
        writer.close()


async def test_connection_from_before_a_rotation_accepts_no_new_streams(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    caller = await peer(cluster, node3(cluster))
    caller.send(OPEN, 1, open_payload("a", server.port))
    assert await caller.receive() == (OPENED, 1, b"")
    assert await caller.receive() == (DATA, 1, b"a\n")
    await cluster.ports[2].rotate(Issuer(cluster.issuer.cluster_id).credentials("node2"))
    assert await caller.receive() == (GOAWAY, 0, b"")
    caller.send(OPEN, 3, open_payload("a", server.port))
    assert await caller.receive() == (REFUSED, 3, b"")
    await caller.close()


async def test_restart_of_the_daemon_keeps_connections_between_relays(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    credentials = cluster.issuer.credentials("node2")
    await cluster.ports[2].rotate(credentials)
    await cluster.apply(published(1, free_port(), server))
    caller = await peer(cluster, node3(cluster))
    caller.send(OPEN, 1, open_payload("a", server.port))
    assert await caller.receive() == (OPENED, 1, b"")
    assert await caller.receive() == (DATA, 1, b"a\n")
    await cluster.ports[2].stop()
    await cluster.start(2, credentials)
    await cluster.apply(published(2, free_port(), server))
    caller.send(OPEN, 2, open_payload("a", server.port))
    assert await caller.receive() == (OPENED, 2, b"")
    await caller.close()


async def test_nodes_can_connect_despite_many_unauthenticated_connections(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    idle = [
        await asyncio.open_connection("127.0.0.2", cluster.relay_port, local_addr=("127.0.0.9", 0)) for _ in range(200)
    ]
    assert await served(cluster, node3(cluster), server)
    for _, writer in idle:
        writer.close()
    ports = cluster.ports[2]
    while (await ports.stats())["relays_in"]:  # noqa: ASYNC110 - the relay is another process
        await asyncio.sleep(0.02)


async def garbage(ports: RelayPorts, data: bytes, relay_port: int) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.2", relay_port)
    try:
        writer.write(data)
        writer.write_eof()
        await reader.read()
    except ConnectionError:
        pass
    finally:
        writer.close()
    await ports.stats()


CLIENT_HELLO = bytes.fromhex("160301007a010000760303") + bytes(range(32))
noise = st.binary(max_size=2000) | st.binary(max_size=200).map(lambda tail: CLIENT_HELLO + tail)


async def test_relay_serves_nodes_after_garbage_on_its_port(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    loop = asyncio.get_running_loop()

    @settings(max_examples=60, suppress_health_check=list(HealthCheck))
    @given(noise)
    def send_garbage(data: bytes) -> None:
        asyncio.run_coroutine_threadsafe(garbage(cluster.ports[2], data, cluster.relay_port), loop).result()

    await asyncio.to_thread(send_garbage)
    assert await served(cluster, node3(cluster), server)


async def test_garbage_from_a_node_does_not_affect_its_other_connections(cluster: Relays) -> None:
    server = await Server("a", 2).start()
    await cluster.apply(published(1, free_port(), server))
    other = await peer(cluster, node3(cluster))
    other.send(OPEN, 1, open_payload("a", server.port))
    assert await other.receive() == (OPENED, 1, b"")
    loop = asyncio.get_running_loop()

    async def send(data: bytes) -> None:
        caller = await peer(cluster, node3(cluster))
        caller.send_bytes(data)
        await caller.close()

    @settings(max_examples=40, suppress_health_check=list(HealthCheck))
    @given(st.binary(max_size=500))
    def send_garbage(data: bytes) -> None:
        asyncio.run_coroutine_threadsafe(send(data), loop).result()

    await asyncio.to_thread(send_garbage)
    assert await other.receive() == (DATA, 1, b"a\n")
    await other.close()


def is_open(connection: socket.socket) -> bool:
    try:
        return connection.recv(1, socket.MSG_DONTWAIT) != b""
    except BlockingIOError:
        return True
    except ConnectionResetError:
        return False


async def test_one_host_cannot_use_up_the_limit_of_unauthenticated_connections(cluster: Relays) -> None:
    """Idle connections time out in the order of their arrival, so the first connection times out first.

    If the last connection ends earlier, the relay has refused the last connection, because the host has too many
    connections.
    """

    def last_ends_first() -> bool:
        with ExitStack() as connections:
            idle = [
                connections.enter_context(socket.create_connection(("127.0.0.2", cluster.relay_port)))
                for _ in range(MAX_HANDSHAKES)
            ]
            wait_for("the last connection ends", lambda: not is_open(idle[-1]))
            return is_open(idle[0])

    # Repeated, because on a slow machine the first connection may have timed out as well.
    await asyncio.to_thread(wait_for, "the last connection ends before the first", last_ends_first)
