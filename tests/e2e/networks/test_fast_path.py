"""TCP connections between containers on simulated hosts. Some packets take the fast path past the packet filter."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from core.model import NetworkPeer, NetworkService, NetworkSettings, Subnet
from tests.support.system.namespaces import Hosts, Namespace, run, serve
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, mac_address
from worker.network.state import KnownNetwork

pytestmark = pytest.mark.lab

NETWORK, SUBNET, VIRTUAL_IP = "back000000000000", Subnet("10.7.0.0/16", "10.7.0.1"), "10.7.0.2"
TASKS = {"a": (1, "10.7.0.10"), "b": (2, "10.7.0.11")}
"""The host and the address of each task. Both tasks belong to one service."""
LOW, HIGH = 80, 50051
"""Only connections to the lower port take the fast path."""


class Mesh:
    def __init__(self, stack: ExitStack) -> None:
        made = Hosts(stack)
        bridge = bridge_name(NETWORK)
        peers = {
            task: NetworkPeer(task, (address,), f"node{host}", f"192.168.55.{host}", "web", (), serving=True)
            for task, (host, address) in TASKS.items()
        }
        services = {"web": NetworkService("web", ("web",), (VIRTUAL_IP,))}
        networks = {NETWORK: KnownNetwork(NETWORK, NetworkSettings("back", 4096, (SUBNET,)), peers, services)}
        self.hosts: dict[str, Namespace] = {}
        self.tasks: dict[str, Namespace] = {}
        for task, (number, address) in TASKS.items():
            host = self.hosts[task] = made.host(number)
            host.ip(f"link add {bridge} type bridge")
            host.ip(f"link set {bridge} up")
            host.ip(f"address add {SUBNET.gateway}/16 dev {bridge}")
            kernel = host.call(Kernel, f"node{number}")
            stack.callback(host.call, kernel.close)
            assert host.call(kernel.apply, networks) == {}
            self.tasks[task] = made.container(host, bridge, address, mac_address((address,)), SUBNET.gateway)
            for port in (LOW, HIGH):
                self.tasks[task].call(serve, task, port)
            host.call(kernel.adapt_ports)

    def talk(self, client: str, address: str, port: int, source: int = 0) -> tuple[str, int]:
        """Return the name of the task that answers, and the connection's source port."""
        with self.tasks[client].call(connect, address, port, source) as connection:
            name, seen = connection.recv(100).decode().split()
            assert name == client or seen == TASKS[client][1]
            assert_open(connection)
            return name, connection.getsockname()[1]


def connect(address: str, port: int, source: int) -> socket.socket:
    client = socket.socket()
    client.settimeout(10)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    client.bind(("", source))
    client.connect((address, port))
    return client


def assert_open(connection: socket.socket) -> None:
    connection.sendall(b"still here")
    assert connection.recv(100) == b"still here"


@pytest.fixture(scope="module")
def mesh() -> Iterator[Mesh]:
    with ExitStack() as stack:
        yield Mesh(stack)


def test_server_node_does_not_track_connections_on_the_fast_path(mesh: Mesh) -> None:
    for port, is_tracked in ((LOW, False), (HIGH, True)):
        _, source = mesh.talk("a", TASKS["b"][1], port)
        for task, expected in (("a", True), ("b", is_tracked)):
            table = mesh.hosts[task].call(run, "conntrack", "-L", "-p", "tcp")
            assert (f"sport={source} dport={port}" in table) == expected


@pytest.mark.parametrize("port", [LOW, HIGH])
@pytest.mark.parametrize("first", [0, 2000])
def test_virtual_ip_leads_to_tasks_on_both_nodes_from_all_source_ports(mesh: Mesh, port: int, first: int) -> None:
    sources = range(first, first + 20) if first else [0] * 20
    for client in TASKS:
        assert {mesh.talk(client, VIRTUAL_IP, port, source)[0] for source in sources} == {"a", "b"}


def test_virtual_ip_and_direct_address_can_share_a_source_port(mesh: Mesh) -> None:
    for port in (LOW, HIGH):
        for source in range(40000, 40010):
            with (
                mesh.tasks["a"].call(connect, VIRTUAL_IP, port, source) as first,
                mesh.tasks["a"].call(connect, TASKS["b"][1], port, source) as second,
            ):
                for connection in (first, second):
                    assert connection.recv(100)[:1] in (b"a", b"b")
                for connection in (first, second, first):
                    assert_open(connection)
