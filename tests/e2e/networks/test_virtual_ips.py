"""Clients of a virtual IP on one host. The host is simulated by a network namespace."""

from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from core.model import NetworkPeer, NetworkService, NetworkSettings, Subnet
from tests.support.system.namespaces import Hosts, ask, ask_again, run, serve, tcp_client, udp_client
from tests.support.waiting import wait_for
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, mac_address
from worker.network.state import KnownNetwork

pytestmark = pytest.mark.lab

NETWORK = "back000000000000"
SUBNETS = (Subnet("10.7.0.0/16", "10.7.0.1"), Subnet("fd00:7::/64", "fd00:7::1"))
VIRTUAL_IPS = ("10.7.0.2", "fd00:7::2")
CLIENT = ("10.7.0.9", "fd00:7::9")
TASKS = {"a": ("10.7.0.10", "fd00:7::10"), "b": ("10.7.0.11", "fd00:7::11")}


class Host:
    """A host with two tasks of a service, and a client in their network."""

    def __init__(self, stack: ExitStack) -> None:
        hosts = Hosts(stack)
        self.namespace = hosts.host(1)
        self.namespace.set("net.ipv6.conf.all.forwarding=1", "net.bridge.bridge-nf-call-ip6tables=1")
        bridge = bridge_name(NETWORK)
        self.namespace.ip(f"link add {bridge} type bridge")
        self.namespace.ip(f"link set {bridge} up")
        for subnet in SUBNETS:
            self.namespace.ip(f"address add {subnet.gateway}/{subnet.subnet.partition('/')[2]} dev {bridge} nodad")
        self.kernel = self.namespace.call(Kernel, "node1")
        containers = []
        for ipv4, ipv6 in (CLIENT, *TASKS.values()):
            container = hosts.container(self.namespace, bridge, ipv4, mac_address((ipv4,)), SUBNETS[0].gateway)
            container.ip(f"address add {ipv6}/64 dev eth0 nodad")
            containers.append(container)
        self.client, *tasks = containers
        for name, container in zip(TASKS, tasks, strict=True):
            container.call(serve, name, 80)

    def networks(self, *serving: str) -> dict[str, KnownNetwork]:
        settings = NetworkSettings("back", 4096, SUBNETS)
        peers = {
            task: NetworkPeer(task, addresses, "node1", "192.168.55.1", "web", (), task in serving)
            for task, addresses in TASKS.items()
        }
        return {NETWORK: KnownNetwork(NETWORK, settings, peers, {"web": NetworkService("web", ("web",), VIRTUAL_IPS)})}

    def serve(self, *tasks: str) -> None:
        """Forward new connections to exactly these tasks."""
        assert self.namespace.call(self.kernel.apply, self.networks(*tasks)) == {}

    def restart_daemon(self, *last_served: str) -> None:
        self.kernel.close()
        self.kernel = self.namespace.call(Kernel, "node1")
        self.kernel.restore(self.networks(*last_served))


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with ExitStack() as stack:
        yield Host(stack)


@pytest.fixture(params=[0, 1], ids=["IPv4", "IPv6"])
def version(request: pytest.FixtureRequest) -> int:
    """Return the index of the tested IP version in pairs like VIRTUAL_IPS."""
    number: int = request.param
    return number


@pytest.mark.parametrize("is_restarted", [False, True])
def test_udp_client_of_a_removed_task_gets_another_task_at_once(host: Host, version: int, is_restarted: bool) -> None:
    host.serve("a")
    with closing(host.client.call(udp_client, VIRTUAL_IPS[version], 80)) as client:
        assert ask_again(client) == f"a {CLIENT[version]}"
        host.serve("a", "b")
        assert {ask_again(client) for _ in range(5)} == {f"a {CLIENT[version]}"}
        if is_restarted:
            host.restart_daemon("a", "b")
        host.serve("b")
        assert ask_again(client) == f"b {CLIENT[version]}"
        host.serve()
        with pytest.raises(ConnectionRefusedError):
            ask_again(client)


def test_udp_client_keeps_its_task_when_another_one_is_removed(host: Host, version: int) -> None:
    host.serve("a")
    with (
        closing(host.client.call(udp_client, VIRTUAL_IPS[version], 80)) as client,
        closing(host.client.call(udp_client, TASKS["b"][version], 80)) as direct,
    ):
        responses = ask_again(client), ask_again(direct)
        assert responses == (f"a {CLIENT[version]}", f"b {CLIENT[version]}")
        sources = client.getsockname(), direct.getsockname()
        host.serve("a", "b")
        host.serve("a")
        table = host.namespace.call(run, "conntrack", "-L", "-f", ("ipv4", "ipv6")[version], "-p", "udp")
        assert all(f"sport={port}" in table for _, port, *_ in sources), "the connections were deleted"
        assert (ask_again(client), ask_again(direct)) == responses


def test_udp_clients_are_refused_when_all_tasks_are_removed_together(host: Host, version: int) -> None:
    host.serve("a", "b")
    with ExitStack() as stack:
        clients = {}
        while len(clients) < len(TASKS):
            client = stack.enter_context(closing(host.client.call(udp_client, VIRTUAL_IPS[version], 80)))
            clients[ask_again(client)] = client
        host.serve()
        for client in clients.values():
            with pytest.raises(ConnectionRefusedError):
                ask_again(client)


def test_tcp_client_that_waits_for_a_failed_task_gets_another_task(host: Host, version: int) -> None:
    host.serve("a")
    link = f"c{TASKS['a'][0].replace('.', '')}"
    host.namespace.ip(f"link set {link} down")
    waiting = host.client.begin(ask, VIRTUAL_IPS[version], 80)
    family = ("ipv4", "ipv6")[version]
    wait_for("the connection attempt", lambda: "SYN_SENT" in host.namespace.call(run, "conntrack", "-L", "-f", family))
    host.serve("b")
    assert waiting.result() == f"b {CLIENT[version]}"
    host.namespace.ip(f"link set {link} up")


def test_open_tcp_connection_continues_when_new_ones_go_to_another_task(host: Host, version: int) -> None:
    host.serve("a")
    with host.client.call(tcp_client, VIRTUAL_IPS[version], 80) as connection:
        assert connection.recv(100).decode() == f"a {CLIENT[version]}"
        host.serve("b")
        connection.sendall(b"still here")
        assert connection.recv(100) == b"still here"
