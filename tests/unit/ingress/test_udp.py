"""Published UDP ports: real relay processes on loopback addresses forward datagrams to tasks."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing

import pytest

from core.model import Backend, IngressAck, IngressState, PortError, Protocol, PublishedPort
from ingress.client import RelayPorts
from ingress.control import Settings
from ingress.io.capacity import Capacity
from ingress.io.loop import Loop
from ingress.plan import Local
from ingress.relay import udp
from ingress.relay.datagrams import Datagrams
from ingress.relay.flow_control import Budget
from ingress.relay.frames import OPEN, OPENED, REFUSED, open_payload
from ingress.relay.peers import Peers
from ingress.relay.service import Counters, Resources
from ingress.relay.udp import UdpPort
from tests.support.ports import free_port
from tests.support.servers.relays import Peer, Relays, Server, ask, published, relays
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster() -> AsyncIterator[Relays]:
    """Nodes 2 and 3, each with a relay."""
    async with relays() as started:
        await started.start(2)
        await started.start(3)
        yield started


class Echo(asyncio.DatagramProtocol):
    """A task's UDP server. Each response contains the task's name and the client's datagram."""

    def __init__(self, name: str, node: int) -> None:
        self.name = name
        self.node = node
        self.port = 0
        self.transport: asyncio.DatagramTransport | None = None

    async def start(self) -> Echo:
        loop = asyncio.get_running_loop()
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, ("127.0.0.1", self.port))
        self.port = self.transport.get_extra_info("sockname")[1]
        return self

    def stop(self) -> None:
        assert self.transport is not None
        self.transport.close()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        assert self.transport is not None
        self.transport.sendto(self.name.encode() + b":" + data, addr)

    def backend(self) -> Backend:
        return Backend(self.name, f"node{self.node}", f"127.0.0.{self.node}", "127.0.0.1", self.port)


def udp_state(version: int, port: int, *servers: Echo) -> IngressState:
    entry = PublishedPort("dns", Protocol.UDP, port, tuple(server.backend() for server in servers))
    return IngressState(version, (entry,), ("node2", "node3"))


class UdpClient:
    """A client with one source port. It is connected to a node's port, so it receives datagrams only from that port."""

    def __init__(self, node: int, port: int) -> None:
        self.sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.sock.connect((f"127.0.0.{node}", port))

    async def ask(self, data: bytes = b"x") -> str:
        """Repeat `data` until it is answered, and return the name of the task that answered."""
        while True:
            self.sock.send(data)
            try:
                async with asyncio.timeout(1):
                    while True:
                        response = await asyncio.get_running_loop().sock_recv(self.sock, 65535)
                        name, _, echoed = response.partition(b":")
                        if echoed == data:
                            return name.decode()
            except TimeoutError:
                continue

    def close(self) -> None:
        self.sock.close()


async def ask_once(node: int, port: int, data: bytes = b"x") -> str:
    with closing(UdpClient(node, port)) as client:
        return await client.ask(data)


async def test_every_task_is_reached_through_every_node(cluster: Relays) -> None:
    port = free_port()
    servers = [await Echo("a", 2).start(), await Echo("b", 3).start()]
    await cluster.apply(udp_state(1, port, *servers))
    for node in (2, 3):
        assert {await ask_once(node, port) for _ in range(4)} == {"a", "b"}


async def test_datagrams_of_any_size_arrive_unchanged(cluster: Relays) -> None:
    port = free_port()
    await cluster.apply(udp_state(1, port, await Echo("a", 3).start()))
    for node in (2, 3):
        for size in (0, 1, 1500, 65_000):
            assert await ask_once(node, port, bytes(size)) == "a"


async def test_client_stays_with_its_task_until_the_task_is_removed(cluster: Relays) -> None:
    port = free_port()
    servers = {name: await Echo(name, node).start() for name, node in (("a", 2), ("b", 3), ("c", 3))}
    await cluster.apply(udp_state(1, port, *servers.values()))
    for version, node in enumerate((2, 3), start=1):
        with closing(UdpClient(node, port)) as client:
            first = await client.ask()
            assert {await client.ask() for _ in range(5)} == {first}
            remaining = [server for name, server in servers.items() if name != first]
            await cluster.apply(udp_state(version * 2, port, *remaining))
            assert await client.ask() != first
            await cluster.apply(udp_state(version * 2 + 1, port, *servers.values()))


async def test_client_of_a_dead_task_reaches_another_task(cluster: Relays) -> None:
    port = free_port()
    dead, alive = await Echo("dead", 3).start(), await Echo("alive", 3).start()
    await cluster.apply(udp_state(1, port, dead, alive))
    dead.stop()
    for node in (2, 3):
        assert {await ask_once(node, port) for _ in range(4)} == {"alive"}


async def test_task_on_a_node_without_relay_is_avoided(cluster: Relays) -> None:
    port = free_port()
    await cluster.apply(udp_state(1, port, await Echo("a", 2).start(), await Echo("b", 3).start()))
    await cluster.ports.pop(3).stop(kill=True)
    assert [await ask_once(2, port) for _ in range(4)] == ["a"] * 4


async def test_answers_come_from_the_address_that_the_client_used() -> None:
    async with relays() as cluster:
        credentials = cluster.issuer.credentials("node2")
        ports = cluster.ports[2] = RelayPorts(cluster.path(2), credentials, Settings(relay_port=cluster.relay_port))
        await ports.start()
        port = free_port()
        assert await ports.apply(udp_state(1, port, await Echo("a", 2).start())) == IngressAck(1)
        assert [await ask_once(node, port) for node in (1, 2, 3)] == ["a"] * 3


async def test_tcp_and_udp_can_have_the_same_port(cluster: Relays) -> None:
    port = free_port()
    tcp, echo = await Server("tcp", 3).start(), await Echo("udp", 3).start()
    both = (*published(1, port, tcp).ports, *udp_state(1, port, echo).ports)
    await cluster.apply(IngressState(1, both, ("node2", "node3")))
    assert await ask(2, port) == "tcp"
    assert await ask_once(2, port) == "udp"


async def test_port_in_use_is_reported_and_served_when_free() -> None:
    async with relays() as cluster:
        acks: list[IngressAck] = []
        ports = cluster.ports[2] = cluster.make(2, on_ports=acks.append)
        await ports.start()
        port, server = free_port(), await Echo("a", 2).start()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
            other.bind(("127.0.0.2", port))
            message = f"port {port}/udp cannot be served: another program on this node uses it"
            ack = await ports.apply(udp_state(1, port, server))
            assert ack == IngressAck(1, (PortError(port, message, Protocol.UDP),))
        await eventually("the relay reports that the port is served", lambda: acks)
        assert acks == [IngressAck(1)]
        assert await ask_once(2, port) == "a"


async def test_port_stays_reserved_without_tasks_and_is_free_after_its_removal(cluster: Relays) -> None:
    port = free_port()
    await cluster.apply(udp_state(1, port))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        with pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.2", port))
        await cluster.apply(IngressState(2, (), ("node2", "node3")))
        other.bind(("127.0.0.2", port))


async def test_other_nodes_reach_only_the_published_protocol(cluster: Relays) -> None:
    echo = await Echo("a", 2).start()
    await cluster.apply(udp_state(1, free_port(), echo))
    peer = await Peer.connect(2, cluster.relay_port, cluster.issuer.credentials("node3").bundle)
    for number, (task, response) in enumerate((("a", REFUSED), ("b/udp", REFUSED), ("a/udp", OPENED)), start=1):
        peer.send(OPEN, number, open_payload(task, echo.port))
        assert await peer.receive() == (response, number, b"")
    await peer.close()


def test_datagrams_are_decoded_from_pieces_of_any_size() -> None:
    data = b"\0\3abc\0\0\0\1d"
    for size in range(1, len(data) + 1):
        datagrams = Datagrams()
        pieces = [memoryview(data[start : start + size]) for start in range(0, len(data), size)]
        assert [item for piece in pieces for item in datagrams.feed(piece)] == [b"abc", b"", b"d"]


class Port:
    """A published UDP port in this process, and the socket of its only task."""

    def __init__(self) -> None:
        self.traces: list[str] = []
        self.loop = Loop(self.traces.append)
        self.counters, self.capacity = Counters(), Capacity(100)
        peers = Peers(self.loop, 1, Budget(0), lambda *_, **__: None)
        self.port = UdpPort(Resources(self.loop, peers, self.capacity, self.counters, inherited={}))
        self.number = free_port()
        self.port.bind("127.0.0.1", self.number)
        self.task = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.task.bind(("127.0.0.1", 0))
        self.port.replace([Local("a/udp", self.task.getsockname()[1], "127.0.0.1")])
        self.clients: list[socket.socket] = []

    def client(self) -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.connect(("127.0.0.1", self.number))
        self.clients.append(sock)
        return sock

    def source(self, client: socket.socket) -> int:
        """Send a datagram from `client`, and return the source port that the task sees."""
        client.send(b"x")
        self.turn_until(lambda: self.received() is not None)
        return self.last

    def received(self) -> int | None:
        try:
            self.last: int = self.task.recvfrom(10)[1][1]
        except BlockingIOError:
            return None
        return self.last

    def turn_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self.loop.call_later(1_000_000, lambda: None)
            self.loop.turn()
        assert not self.traces

    def close(self) -> None:
        self.port.close()
        self.loop.call_later(0, lambda: None)
        self.loop.turn()
        for sock in (self.task, *self.clients):
            sock.close()


@pytest.fixture
def port() -> Iterator[Port]:
    with closing(Port()) as opened:
        yield opened


def test_idle_flow_ends(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(udp, "IDLE_LIMIT", 50_000_000)
    port.source(port.client())
    assert port.capacity.used == 1
    port.turn_until(lambda: port.capacity.used == 0)


def test_new_flow_above_the_limit_replaces_the_longest_idle_one(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(udp, "MAX_FLOWS", 2)
    one, two, three = port.client(), port.client(), port.client()
    first, second = port.source(one), port.source(two)
    assert port.source(one) == first
    port.source(three)
    assert port.capacity.used == 2
    assert port.source(one) == first
    assert port.source(two) != second
    assert port.counters.flows == 4


def test_port_without_tasks_drops_datagrams(port: Port) -> None:
    port.port.replace(())
    port.client().send(b"x")
    port.turn_until(lambda: port.counters.dropped == 1)
    assert port.capacity.used == 0
