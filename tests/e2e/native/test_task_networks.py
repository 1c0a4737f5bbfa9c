"""The networks of tasks on a host without an engine. Hosts and tasks are network namespaces without processes."""

import asyncio
import socket
import tempfile
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from core.linux.host_changes import HostChanges, Part
from core.model import NetworkSettings, PortConfig, Protocol, PublishMode, Subnet, Task
from tests.support.system.namespaces import Hosts, ask, ask_again, run, serve, thread_in, udp_client
from worker.executor.native.network.host import HostNetwork
from worker.executor.native.network.tasks import TaskNetworks
from worker.network import Attachment
from worker.network.kernel import interfaces
from worker.network.plan import DEFAULT_BRIDGE, DEFAULT_LINK, bridge_name, mac_address
from worker.network.state import KnownNetwork
from worker.task_errors import TaskError

pytestmark = pytest.mark.lab

HERE, OUTSIDE = "192.168.55.1", "192.168.55.2"
SUBNETS = (Subnet("10.7.0.0/24", "10.7.0.1"), Subnet("fd00:7::/64", "fd00:7::1"))
BACK = KnownNetwork("back000000000000", NetworkSettings("back", 4096, SUBNETS))


class Node:
    """A host that did not forward packets before, and a neighbour."""

    def __init__(self, stack: ExitStack) -> None:
        hosts = Hosts(stack)
        self.namespace, self.outside = hosts.host(1), hosts.host(2)
        self.namespace.set("net.ipv4.ip_forward=0")
        self.outside.call(serve, "outside", 80)
        self._stack = stack
        self._root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.host = HostNetwork()
        stack.callback(lambda: self.run(self.host.close()))
        self.restart()

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return self.namespace.call(asyncio.run, coroutine)

    def restart(self) -> None:
        self.run(self.host.close())
        self.host = HostNetwork()
        self.networks = TaskNetworks(self.host)
        self.run(self.networks.start(list(self._root.iterdir())))

    def start(self, name: str, *ports: PortConfig, attachments: tuple[Attachment, ...] = ()) -> Started:
        """Connect a task that answers on port 80."""
        (folder := self._root / name).mkdir()
        connection = self.run(self.networks.connect(Task(id=name, ports=ports), attachments, folder, name))
        self._stack.callback(connection.close)
        thread = self._stack.enter_context(thread_in(str(connection.namespace)))
        started = Started(lambda *call: thread.submit(*call).result(), connection.address, connection.ports)
        started.stop = lambda: (connection.close(), self.run(self.networks.disconnect(folder)))
        started.call(serve, name, 80)
        return started


class Started:
    stop: Callable[[], object]

    def __init__(self, call: Callable[..., Any], address: str, ports: tuple[PortConfig, ...]) -> None:
        self.call, self.address, self.ports = call, address, ports


def host_port(number: int, protocol: Protocol = Protocol.TCP, host_ip: str = "") -> PortConfig:
    return PortConfig("", protocol, 80, number, PublishMode.HOST, host_ip)


def is_unanswered(address: str, port: int) -> bool:
    try:
        socket.create_connection((address, port), 0.1).close()
    except TimeoutError:
        return True
    return False


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with ExitStack() as stack:
        yield Node(stack)


def test_tasks_without_networks_reach_each_other_and_the_outside_but_not_the_reverse(node: Node) -> None:
    one, two = node.start("one"), node.start("two")
    assert one.call(ask, two.address, 80) == f"two {one.address}"
    assert one.call(ask, OUTSIDE, 80) == f"outside {HERE}"
    node.outside.ip(f"route add {one.address} via {HERE}")
    assert "-P FORWARD DROP" in node.namespace.call(run, "iptables-nft", "-S", "FORWARD")
    node.namespace.call(run, "iptables-nft", "-P", "FORWARD", "ACCEPT")
    assert node.outside.call(is_unanswered, one.address, 80)
    node.namespace.call(run, "iptables-nft", "-P", "FORWARD", "DROP")


def test_host_port_answers_every_kind_of_client_and_survives_a_restart(node: Node) -> None:
    web = node.start("web", host_port(8080), host_port(0), host_port(8081, host_ip="127.0.0.1"))
    node.restart()
    other = node.start("other")
    assert other.address != web.address
    for port in (8080, web.ports[1].published_port):
        assert node.outside.call(ask, HERE, port) == f"web {OUTSIDE}"
    for client in (node.namespace, web, other):
        assert client.call(ask, HERE, 8080).startswith("web ")
    for port in (8080, 8081):
        assert node.namespace.call(ask, "127.0.0.1", port).startswith("web ")
    for client, address, port in ((node.outside, HERE, 8081), (node.namespace, "::1", 8080)):
        with pytest.raises(ConnectionRefusedError):
            client.call(ask, address, port)
    with pytest.raises(OSError, match="in use"):
        node.namespace.call(socket.create_server, ("", 8080))
    with pytest.raises(TaskError, match="port 8080/tcp: another program or task uses it"):
        node.start("second", host_port(8080))
    with pytest.raises(TaskError, match="does not have the address"):
        node.start("elsewhere", host_port(8082, host_ip=OUTSIDE))
    web.stop()
    with pytest.raises(ConnectionRefusedError):
        node.outside.call(ask, HERE, 8080)


def test_udp_client_of_a_host_port_reaches_the_next_task(node: Node) -> None:
    with closing(node.outside.call(udp_client, HERE, 5353)) as client:
        for name in ("old", "new"):
            with pytest.raises(ConnectionRefusedError):
                ask_again(client)
            task = node.start(name, host_port(5353, Protocol.UDP))
            assert ask_again(client) == f"{name} {OUTSIDE}"
            task.stop()


def test_task_in_a_network_reaches_its_gateway_as_127_0_0_11_and_keeps_its_bridge(node: Node) -> None:
    node.run(node.host.create(BACK, DEFAULT_LINK, bridge_exists=False))
    node.namespace.call(serve, "resolver", 53)
    addresses, bridge = ("10.7.0.9", "fd00:7::9"), bridge_name(BACK.id)
    place = Attachment("back", addresses, mac_address(addresses), "10.7.0.1", bridge=bridge, subnets=SUBNETS)
    task = node.start("member", host_port(8090), attachments=(place,))
    assert task.call(ask, "127.0.0.11", 53) == "resolver 10.7.0.9"
    with closing(task.call(udp_client, "127.0.0.11", 53)) as client:
        assert ask_again(client) == "resolver 10.7.0.9"
    assert node.namespace.call(ask, "fd00:7::1", 8090) == "member fd00:7::1"
    assert "mtu 1450 " in task.call(run, "ip", "link", "show", "eth0")
    assert "hairpin on" in node.namespace.call(run, "ip", "-details", "link", "show", "master", bridge)
    assert list(map(bridge_name, node.run(node.host.remove_others(())))) == [bridge]
    task.stop()
    assert not node.run(node.host.remove_others(()))
    assert bridge not in node.namespace.call(interfaces)


def test_rules_and_default_bridge_are_repaired_and_at_last_removed(node: Node) -> None:
    task = node.start("repaired", host_port(8070))
    node.namespace.call(run, "nft", "flush ruleset")
    node.namespace.call(run, "iptables-nft", "-P", "FORWARD", "DROP")
    node.namespace.ip(f"address flush dev {DEFAULT_BRIDGE}")
    restored = node.run(node.host.repair(HostChanges(is_incomplete=True, firewall=True, links=True)))
    assert restored == {Part.NFTABLES, Part.IPTABLES, Part.LINKS}
    assert node.outside.call(ask, HERE, 8070) == f"repaired {OUTSIDE}"
    assert task.call(ask, OUTSIDE, 80) == f"outside {HERE}"
    node.namespace.ip(f"link delete {DEFAULT_BRIDGE}")
    assert node.run(node.host.repair(HostChanges(links=True))) == {Part.LINKS}
    assert node.namespace.call(ask, "127.0.0.1", 8070).startswith("repaired ")
    node.run(node.host.remove())
    assert "pyswarm" not in node.namespace.call(run, "nft", "list ruleset").lower()
    assert DEFAULT_BRIDGE not in node.namespace.call(interfaces)
    node.restart()
