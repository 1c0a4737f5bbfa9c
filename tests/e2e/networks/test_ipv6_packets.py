"""Tests the kernel settings that `worker.network` makes for IPv6 packets between the containers of two hosts.

Each test runs with IPv4 and with IPv6 between the hosts.
"""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest

from core.model import NetworkChange, NetworkPeer, NetworkService, NetworkSettings, NetworkUpdate, Subnet
from tests.support.system.namespaces import Hosts, Namespace, ask, ask_again, serve, udp_client
from worker.network.host_subnets import overlapping_subnet
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, mac_address
from worker.network.state import Networks, merged

pytestmark = [pytest.mark.lab, pytest.mark.timeout(120)]

PORT = 80
FIRST = "net1".ljust(25, "x")
VIRTUAL_IP, EMPTY = "fd00:1::2", "fd00:1::9"
"""The addresses of a service with the containers `a` and `b`, and of a service without containers."""


def network(number: int, internal: bool, *peers: NetworkPeer, **services: str) -> NetworkChange:
    """Return a network with the subnets 10.0.NUMBER.0/24 and fd00:NUMBER::/64."""
    subnets = (
        Subnet(f"10.0.{number}.0/24", f"10.0.{number}.1"),
        Subnet(f"fd00:{number}::/64", f"fd00:{number}::1"),
    )
    settings = NetworkSettings(f"n{number}", 4096 + number, subnets, internal)
    entries = tuple(NetworkService(name, (name,), (address,)) for name, address in services.items())
    return NetworkChange(f"net{number}".ljust(25, "x"), settings, peers, services=entries)


def peer(name: str, number: int, position: int, host: int) -> NetworkPeer:
    addresses = (f"10.0.{number}.{position}", f"fd00:{number}::{position}")
    return NetworkPeer(name, addresses, f"host{host}", f"192.168.55.{host}", "web", serving=True)


PEERS = {
    "a": peer("a", 1, 3, 1),
    "b": peer("b", 1, 4, 2),
    "stranger": peer("stranger", 2, 5, 1),
    "closed": peer("closed", 3, 6, 1),
}
NETWORKS = merged(
    {},
    NetworkUpdate(
        complete=True,
        changes=(
            network(1, False, PEERS["a"], PEERS["b"], web=VIRTUAL_IP, empty=EMPTY),
            network(2, False, PEERS["stranger"]),
            network(3, True, PEERS["closed"]),
        ),
    ),
)


class Mesh:
    """Two hosts and their containers. Each host and each container has its own network namespace."""

    def __init__(self, networks: Networks) -> None:
        self.networks = networks
        self.hosts: dict[int, Namespace] = {}
        self.kernels: dict[int, Kernel] = {}
        self.containers: dict[str, Namespace] = {}

    def apply(self, number: int, networks: Networks) -> None:
        assert self.hosts[number].call(self.kernels[number].apply, networks) == {}


@pytest.fixture(scope="module", params=["192.168.55.", "fd55::"])
def mesh(request: pytest.FixtureRequest) -> Iterator[Mesh]:
    """Return the hosts and containers. The parameter is the prefix of the hosts' addresses."""
    with ExitStack() as stack:
        hosts = Hosts(stack)
        made = Mesh(with_hosts_at(request.param))
        for number in (1, 2):
            host = hosts.host(number)
            host.ip(f"address add fd55::{number}/64 dev eth0 nodad")
            host.set("net.ipv6.conf.all.forwarding=1", "net.bridge.bridge-nf-call-ip6tables=1")
            for known in NETWORKS.values():
                add_bridge(host, bridge_name(known.id), known.settings.subnets)
            for name, item in PEERS.items():
                if item.node_id == f"host{number}":
                    made.containers[name] = add_container(hosts, host, item)
            made.hosts[number] = host
            made.kernels[number] = host.call(Kernel, f"host{number}")
            stack.callback(host.call, made.kernels[number].close)
            made.apply(number, made.networks)
            host.call(made.kernels[number].adapt_ports)
            assert host.call(overlapping_subnet, "fd55::/48") == "fd55::/64"
            assert host.call(overlapping_subnet, "fd00:1::/64") == ""
        yield made


def add_bridge(host: Namespace, name: str, subnets: tuple[Subnet, ...]) -> None:
    """Create the bridge of a network, as the engine does."""
    host.ip(f"link add {name} type bridge")
    for subnet in subnets:
        host.ip(f"address add {subnet.gateway}/{subnet.subnet.partition('/')[2]} dev {name} nodad")
    host.ip(f"link set {name} up")


def add_container(hosts: Hosts, host: Namespace, item: NetworkPeer) -> Namespace:
    ipv4, ipv6 = item.addresses
    bridge = next(bridge_name(known.id) for known in NETWORKS.values() if item.task_id in known.peers)
    container = hosts.container(host, bridge, ipv4, mac_address(item.addresses), ipv4.rpartition(".")[0] + ".1")
    container.ip(f"address add {ipv6}/64 dev eth0 nodad")
    container.ip(f"-6 route add default via {ipv6.rpartition(':')[0]}:1")
    container.call(serve, item.task_id, PORT)
    return container


def with_hosts_at(prefix: str) -> Networks:
    """Return a copy of NETWORKS in which the hosts' addresses begin with `prefix`."""
    return {
        key: replace(
            known,
            peers={
                name: replace(item, node_addr=item.node_addr.replace("192.168.55.", prefix))
                for name, item in known.peers.items()
            },
        )
        for key, known in NETWORKS.items()
    }


def test_containers_on_both_hosts_reach_each_other(mesh: Mesh) -> None:
    for client, server in (("a", "b"), ("b", "a")):
        assert mesh.containers[client].call(ask, PEERS[server].addresses[1], PORT).split()[0] == server


def test_virtual_ip_leads_to_all_containers_including_the_client(mesh: Mesh) -> None:
    for client in "ab":
        assert {mesh.containers[client].call(ask, VIRTUAL_IP, PORT).split()[0] for _ in range(20)} == {"a", "b"}


def test_virtual_ip_without_containers_refuses_connections(mesh: Mesh) -> None:
    with pytest.raises(ConnectionRefusedError):
        mesh.containers["a"].call(ask, EMPTY, PORT)


def test_udp_client_reaches_another_container_after_the_first_container_stops_serving(mesh: Mesh) -> None:
    with closing(mesh.containers["b"].call(udp_client, VIRTUAL_IP, PORT)) as client:
        first = ask_again(client).split()[0]
        assert {ask_again(client).split()[0] for _ in range(5)} == {first}
        key, known = next(iter(mesh.networks.items()))
        peers = {name: replace(item, serving=name != first) for name, item in known.peers.items()}
        mesh.apply(2, {**mesh.networks, key: replace(known, peers=peers)})
        assert ask_again(client).split()[0] != first
    mesh.apply(2, mesh.networks)


@pytest.mark.parametrize("target", [VIRTUAL_IP, PEERS["a"].addresses[1], "fd00:1::1"])
def test_other_networks_are_not_reachable(mesh: Mesh, target: str) -> None:
    with pytest.raises(OSError, match=r"timed out|unreachable"):
        mesh.containers["stranger"].call(socket.create_connection, (target, PORT), 0.5)


@pytest.mark.parametrize("target", ["fd55::1", "fd55::2"])
def test_containers_in_an_internal_network_reach_no_host(mesh: Mesh, target: str) -> None:
    with pytest.raises(ConnectionRefusedError):
        mesh.containers["stranger"].call(ask, target, PORT)
    with pytest.raises(OSError, match=r"timed out|unreachable"):
        mesh.containers["closed"].call(socket.create_connection, (target, PORT), 0.5)


def test_entry_that_the_kernel_refuses_is_reported_and_fails_no_network(mesh: Mesh) -> None:
    is_ipv6 = ":" in mesh.networks[FIRST].peers["a"].node_addr
    odd = replace(peer("odd", 1, 7, 3), node_addr="192.168.55.3" if is_ipv6 else "fd55::3", serving=False)
    try:
        mesh.apply(1, merged(mesh.networks, NetworkUpdate(changes=(NetworkChange(FIRST, peers=(odd,)),))))
        (report,) = mesh.kernels[1].refused_peers
        assert f"network n1: a peer on node host3 ({odd.node_addr}) is skipped" in report.message
        assert mesh.containers["a"].call(ask, "10.0.1.4", PORT).startswith("b ")
    finally:
        mesh.apply(1, mesh.networks)
    assert mesh.kernels[1].refused_peers == ()
