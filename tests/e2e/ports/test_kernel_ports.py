"""The kernel forwards connections to published ports between five hosts, which are network namespaces."""

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import replace

import pytest

from core.model import (
    Backend,
    Binding,
    IngressNetwork,
    IngressState,
    NetworkPeer,
    NetworkSettings,
    Protocol,
    PublishedPort,
    Subnet,
)
from core.model.network import node_mac_address
from ingress.kernel.ports import KernelPorts, remove_from_kernel
from ingress.plan import targets
from tests.support.system.namespaces import Hosts, ask, ask_again, run, serve, tcp_client, udp_client, udp_server
from tests.support.system.sctp import Association, serve_sctp
from tests.support.waiting import wait_for
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, device_name, mac_address
from worker.network.state import KnownNetwork

pytestmark = pytest.mark.lab

NETWORK, GATEWAY = "ingress0000000000", "10.255.0.1"
PORT = 8080
CLIENT = "192.168.55.9"
HOSTS = (1, 2, 3, 4, 5)
TASKS = {"a": 1, "b": 2, "c": 2}
"""Maps each task to the number of its host."""


class Mesh:
    """HOSTS with the ingress network, three tasks on the first two hosts, and a client outside the network."""

    def __init__(self, stack: ExitStack) -> None:
        made = self.made = Hosts(stack)
        self.hosts = {number: made.host(number) for number in HOSTS}
        self.client = made.host(9)
        self.addresses = {task: f"10.255.0.{number}" for number, task in enumerate(TASKS, 10)}
        nodes = {f"node{number}": f"192.168.55.{number}" for number in self.hosts}
        peers = {node: NetworkPeer(node, (), node, address) for node, address in nodes.items()}
        for task, number in TASKS.items():
            node = f"node{number}"
            peers[task] = NetworkPeer(task, (self.addresses[task],), node, nodes[node], "web", (), serving=True)
        settings = NetworkSettings("ingress", 4096, (Subnet("10.255.0.0/16", GATEWAY),), ingress=True)
        self.network = IngressNetwork(bridge_name(NETWORK), device_name(NETWORK), self.addresses, nodes)
        for number, host in self.hosts.items():
            host.ip(f"link add {self.network.bridge} type bridge")
            host.ip(f"link set {self.network.bridge} up")
            host.ip(f"address add {GATEWAY}/16 dev {self.network.bridge}")
            kernel = host.call(Kernel, f"node{number}")
            assert host.call(kernel.apply, {NETWORK: KnownNetwork(NETWORK, settings, peers)}) == {}
        self.containers = {}
        for task, number in TASKS.items():
            address = self.addresses[task]
            host = self.hosts[number]
            container = self.containers[task] = made.container(
                host, self.network.bridge, address, mac_address((address,)), GATEWAY
            )
            container.call(serve, task, 80)
            container.call(serve_sctp, task)
        self.ports = {number: KernelPorts(f"node{number}") for number in self.hosts}

    def restart(self, number: int) -> None:
        """Simulate a restart of the node's agent. The node then checks the kernel's state before its next change."""
        self.ports[number] = KernelPorts(f"node{number}")

    def publish(self, *tasks: str, host_ip: str = "") -> None:
        """Forward connections of all protocols to exactly these tasks."""
        backends = tuple(Backend(task, f"node{TASKS[task]}", target_port=80) for task in tasks)
        ports = tuple(PublishedPort("web", protocol, PORT, backends, host_ip=host_ip) for protocol in Protocol)
        wanted = targets(IngressState(1, ports), self.network, dict.fromkeys(tasks, 60.0), "")
        for number, host in self.hosts.items():
            host.call(self.ports[number].change, wanted, self.network)

    def unpublish(self) -> None:
        for number, host in self.hosts.items():
            host.call(self.ports[number].change, {}, self.network)

    def ask(self, number: int) -> str:
        return self.client.call(ask, f"192.168.55.{number}", PORT)

    def udp_client(self, number: int) -> socket.socket:
        return self.client.call(udp_client, f"192.168.55.{number}", PORT)


@pytest.fixture(scope="module")
def mesh() -> Iterator[Mesh]:
    with ExitStack() as stack:
        yield Mesh(stack)


@pytest.mark.parametrize("entry", HOSTS)
def test_tasks_see_the_address_of_the_client_through_every_node(mesh: Mesh, entry: int) -> None:
    mesh.publish(*TASKS)
    expected = {f"{task} {CLIENT}" for task in TASKS}
    tcp: set[str] = set()
    udp: set[str] = set()
    while tcp != expected or udp != expected:
        tcp.add(mesh.ask(entry))
        with closing(mesh.udp_client(entry)) as client:
            udp.add(ask_again(client))
        assert tcp | udp <= expected


def test_port_with_a_host_address_answers_only_on_this_address(mesh: Mesh) -> None:
    """The address is a floating IP, which a node gets after the port is published."""
    floating = 103
    mesh.publish("a", host_ip=f"192.168.55.{floating}")
    mesh.hosts[3].ip(f"address add 192.168.55.{floating}/24 dev eth0")
    assert mesh.ask(floating) == f"a {CLIENT}"
    with closing(mesh.udp_client(floating)) as client:
        assert ask_again(client) == f"a {CLIENT}"
    with closing(mesh.client.call(Association, f"192.168.55.{floating}", PORT)) as association:
        assert association.server == f"a {CLIENT}"
    for number in (1, 3):
        with pytest.raises(ConnectionRefusedError):
            mesh.ask(number)
    mesh.hosts[3].ip(f"address delete 192.168.55.{floating}/24 dev eth0")


@pytest.mark.parametrize("host_ip", ["127.0.0.1", "::1", "::"])
def test_kernel_has_no_rule_for_a_loopback_or_ipv6_address(mesh: Mesh, host_ip: str) -> None:
    mesh.publish("a", host_ip=host_ip)
    assert "dnat ip to" not in mesh.hosts[3].call(run, "nft", "list", "table", "inet", "pyswarm_ports")


def test_port_on_all_ipv4_addresses_is_forwarded(mesh: Mesh) -> None:
    mesh.publish("a", host_ip="0.0.0.0")
    assert mesh.ask(3) == f"a {CLIENT}"


@pytest.mark.parametrize("host_ip", ["127.0.0.1", "192.168.55.4", "::1", "::"])
def test_udp_port_without_tasks_refuses_nothing_on_other_addresses(mesh: Mesh, host_ip: str) -> None:
    mesh.publish(host_ip=host_ip)
    with closing(mesh.hosts[3].call(udp_server, PORT)) as server, closing(mesh.udp_client(3)) as client:
        client.send(b"hello")
        server.settimeout(10)
        assert server.recv(100) == b"hello"


def test_udp_client_of_a_removed_task_gets_another_task(mesh: Mesh) -> None:
    mesh.publish("a", "b")
    with closing(mesh.udp_client(3)) as client:
        first = ask_again(client)[0]
        assert {ask_again(client)[0] for _ in range(5)} == {first}
        (other,) = {"a", "b"} - {first}
        mesh.publish(other)
        assert ask_again(client) == f"{other} {CLIENT}"
        mesh.publish()
        with pytest.raises(ConnectionRefusedError):
            ask_again(client)


def test_udp_client_that_began_before_the_port_was_published_is_forwarded(mesh: Mesh) -> None:
    """A socket in place of the relay gets the first datagram, and answers it after the kernel has taken over."""
    mesh.unpublish()
    with closing(mesh.hosts[3].call(udp_server, PORT)) as relay, closing(mesh.udp_client(3)) as client:
        client.send(b"early")
        _, sender = relay.recvfrom(100)
        mesh.publish("a")
        with suppress(PermissionError):  # the kernel drops the response
            relay.sendto(b"from the relay", sender)
        assert ask_again(client) == f"a {CLIENT}"


def test_udp_client_loses_the_port_when_it_moves_to_another_host_address(mesh: Mesh) -> None:
    mesh.publish("a")
    with closing(mesh.udp_client(3)) as excluded, closing(mesh.udp_client(4)) as included:
        assert ask_again(excluded) == ask_again(included) == f"a {CLIENT}"
        mesh.publish("a", host_ip="192.168.55.4")
        assert ask_again(included) == f"a {CLIENT}"
        with pytest.raises(ConnectionRefusedError):
            ask_again(excluded)


def test_new_udp_port_keeps_the_flows_to_this_port_of_other_hosts(mesh: Mesh) -> None:
    mesh.unpublish()
    with closing(mesh.client.call(udp_server, PORT)), mesh.hosts[3].call(udp_client, CLIENT, PORT) as client:
        client.send(b"question")
        mesh.publish("a")
        assert f"dst={CLIENT} sport={client.getsockname()[1]}" in mesh.hosts[3].call(run, "conntrack", "-L")


@pytest.mark.parametrize("entry", [1, 3], ids=["task on this node", "task on another node"])
def test_client_that_the_host_masquerades_gets_answers(mesh: Mesh, entry: int) -> None:
    """The client is a container on the engine's default bridge. The clients of a VPN are masqueraded too."""
    host, node = mesh.hosts[entry], f"192.168.55.{entry}"
    host.ip("link add docker0 up type bridge")
    host.ip("address add 172.17.0.1/16 dev docker0")
    container = mesh.made.container(host, "docker0", f"172.17.{entry}.2", "02:42:ac:11:00:02", "172.17.0.1")
    rule = "POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE"
    host.call(run, "iptables", "-t", "nat", "-A", *rule.split())
    mesh.publish("a")
    assert container.call(ask, node, PORT).startswith("a ")
    with closing(container.call(udp_client, node, PORT)) as client:
        assert ask_again(client).startswith("a ")
    for number, each in mesh.hosts.items():
        wanted = {Binding(Protocol.UDP, PORT): ((mesh.addresses["a"], 81),)}
        each.call(mesh.ports[number].change, wanted, mesh.network)
    with mesh.containers["a"].call(udp_server, 81) as server, container.call(udp_client, node, PORT) as client:
        server.settimeout(10)
        client.send(b"large" * 1000)
        server.sendto(*server.recvfrom(10_000))
        assert client.recv(10_000) == b"large" * 1000


def test_no_connection_fails_while_tasks_are_replaced(mesh: Mesh) -> None:
    mesh.publish("a", "b")
    done = threading.Event()
    responses: list[str] = []

    def ask_all_the_time() -> None:
        while not done.is_set():
            responses.append(ask("192.168.55.3", PORT))

    running = mesh.client.begin(ask_all_the_time)
    while len(responses) < 3000 and not running.done():
        for tasks in (("a",), ("a", "c"), ("c",), ("b", "c"), ("a", "b", "c"), ("b",)):
            mesh.publish(*tasks)
    done.set()
    running.result()
    assert {response[0] for response in responses} == {"a", "b", "c"}


def test_open_connection_continues_when_new_ones_go_to_another_task(mesh: Mesh) -> None:
    mesh.publish("a")
    with mesh.client.call(tcp_client, "192.168.55.2", PORT) as connection:
        assert connection.recv(100) == f"a {CLIENT}".encode()
        mesh.publish("b")
        assert mesh.ask(2) == f"b {CLIENT}"
        connection.sendall(b"still here")
        assert connection.recv(100) == b"still here"


@pytest.mark.parametrize("others", ["b", ""], ids=["another task", "no task"])
def test_open_connection_is_reset_when_its_task_is_removed(
    mesh: Mesh, others: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    mesh.publish("a")
    remaining = {task: address for task, address in mesh.addresses.items() if task != "a"}
    with mesh.client.call(tcp_client, "192.168.55.3", PORT) as connection:
        assert connection.recv(100) == f"a {CLIENT}".encode()
        monkeypatch.setattr(mesh, "network", replace(mesh.network, tasks=remaining))
        mesh.publish(*others)
        connection.sendall(b"still here")
        with pytest.raises(ConnectionResetError):
            connection.recv(100)


def test_sctp_association_continues_when_new_ones_go_to_another_task(mesh: Mesh) -> None:
    def associate() -> Association:
        return mesh.client.call(Association, "192.168.55.3", PORT)

    mesh.publish("a")
    with closing(associate()) as association:
        assert association.server == f"a {CLIENT}"
        assert association.confirm() == f"a {CLIENT}"
        mesh.publish("b")
        assert association.confirm() == f"a {CLIENT}"
    with closing(associate()) as association:
        assert association.server == f"b {CLIENT}"
    mesh.publish()
    with pytest.raises(OSError, match="Protocol not available"):
        associate()


def test_client_can_use_the_same_source_port_through_all_nodes(mesh: Mesh) -> None:
    mesh.publish("c")

    def echoes() -> list[bytes]:
        with ExitStack() as stack:
            connections = [stack.enter_context(socket.socket()) for _ in mesh.hosts]
            for number, connection in zip(mesh.hosts, connections, strict=True):
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                # This port is free, because the kernel gives other programs only higher ports.
                connection.bind(("", 21000))
                connection.connect((f"192.168.55.{number}", PORT))
                assert connection.recv(100) == f"c {CLIENT}".encode()
            for number, connection in zip(mesh.hosts, connections, strict=True):
                connection.sendall(str(number).encode())
            return [connection.recv(100) for connection in connections]

    assert mesh.client.call(echoes) == [str(number).encode() for number in HOSTS]


def test_client_that_waits_for_a_failed_task_gets_another_task(mesh: Mesh) -> None:
    container = mesh.containers["a"]
    container.ip("link set eth0 down")
    mesh.publish("a")
    waiting = mesh.client.begin(ask, "192.168.55.3", PORT)
    wait_for("the connection attempt", lambda: "SYN_SENT" in mesh.hosts[3].call(run, "conntrack", "-L"))
    mesh.publish("b")
    assert waiting.result() == f"b {CLIENT}"
    container.ip("link set eth0 up")
    container.ip(f"route add default via {GATEWAY}")


def test_clients_soon_reach_another_task_if_one_does_not_answer(mesh: Mesh) -> None:
    def answers() -> set[str]:
        with ExitStack() as stack:
            clients = [stack.enter_context(socket.socket()) for _ in range(12)]
            for client in clients:
                client.setblocking(False)
                client.connect_ex(("192.168.55.3", PORT))
                client.settimeout(20)
            return {client.recv(100).decode()[0] for client in clients}

    mesh.containers["a"].ip("link set eth0 down")
    mesh.publish(*TASKS)
    assert mesh.client.call(answers) <= {"b", "c"}
    mesh.containers["a"].ip("link set eth0 up")
    mesh.containers["a"].ip(f"route add default via {GATEWAY}")


def test_client_waits_only_for_a_starting_task(mesh: Mesh) -> None:
    wanted = {Binding(Protocol.TCP, PORT): ((mesh.addresses["b"], 81),)}
    for number, host in mesh.hosts.items():
        host.call(mesh.ports[number].change, wanted, mesh.network, {mesh.addresses["b"]})
    waiting = mesh.client.begin(ask, "192.168.55.3", PORT)
    wait_for("the connection attempt", lambda: "SYN_SENT" in mesh.hosts[3].call(run, "conntrack", "-L"))
    mesh.containers["b"].call(serve, "late b", 81)
    assert waiting.result() == f"late b {CLIENT}"
    for number, host in mesh.hosts.items():
        host.call(mesh.ports[number].change, {Binding(Protocol.TCP, PORT): ((mesh.addresses["b"], 82),)}, mesh.network)
    with pytest.raises(ConnectionRefusedError):
        mesh.ask(3)


def test_answers_return_with_and_without_the_fast_path(mesh: Mesh) -> None:
    host = mesh.hosts[TASKS["b"]]
    for removed in ("nft delete table netdev pyswarm_ports", "ip rule delete priority 7077"):
        mesh.publish("b")
        host.call(run, *removed.split())
        assert mesh.ask(3) == f"b {CLIENT}"
        mesh.restart(TASKS["b"])
    mesh.publish("b")


def test_packets_from_unknown_hosts_do_not_reach_the_network(mesh: Mesh) -> None:
    """The unknown host uses the MAC address of a node."""
    sender, receiver = "10.255.0.99", mesh.addresses["a"]
    mac = node_mac_address("node3")
    mesh.client.ip(f"link add fake address {mac} type vxlan id 4096 dstport 4789 local {CLIENT} remote 192.168.55.1")
    mesh.client.ip("link set fake up")
    mesh.client.ip(f"address add {sender}/16 dev fake")
    mesh.client.ip(f"neigh add {receiver} lladdr {mac_address((receiver,))} dev fake")

    def arrives() -> bool:
        with mesh.client.call(udp_client, receiver, 80) as client:
            client.send(b"hello")
        return sender in mesh.hosts[1].call(run, "conntrack", "-L")

    assert not arrives()
    mesh.hosts[1].call(run, "nft", f"add element inet pyswarm nodes4 {{ {CLIENT} }}")
    wait_for("a packet from a known host", arrives)
    mesh.hosts[1].call(run, "nft", f"delete element inet pyswarm nodes4 {{ {CLIENT} }}")
    mesh.client.ip("link delete fake")


def test_connections_from_nodes_are_left_to_the_relay(mesh: Mesh) -> None:
    mesh.publish(*TASKS)
    with pytest.raises(ConnectionRefusedError):  # the relay process, which would accept the connection, does not run
        mesh.hosts[1].call(ask, "192.168.55.3", PORT)


async def test_error_of_the_kernel_is_reported_until_the_network_is_removed(mesh: Mesh) -> None:
    """The kernel reports an error, because the test's own namespace does not have the network's bridge."""
    ports = KernelPorts("node1")
    await ports.apply({}, mesh.network)
    assert "the kernel does not forward published ports" in ports.problem
    await ports.apply({}, None)
    assert ports.problem == ""


def test_nothing_is_left_in_the_kernel_after_removal(mesh: Mesh) -> None:
    mesh.publish("a")
    host = mesh.hosts[3]
    host.call(remove_from_kernel)
    assert "pyswarm_ports" not in host.call(run, "nft", "list", "tables")
    assert "7077" not in host.call(run, "ip", "rule")
    mesh.restart(3)
    mesh.publish("a")
    assert mesh.ask(3) == f"a {CLIENT}"
