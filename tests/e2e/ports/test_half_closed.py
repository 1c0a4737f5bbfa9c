"""A client closes its direction of a TCP connection, and the response comes after the host's timeout for this state."""

import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from core.model import Binding, IngressNetwork, NetworkPeer, NetworkService, NetworkSettings, Protocol, Subnet
from ingress.kernel.ports import KernelPorts
from tests.support.system.namespaces import Hosts, Namespace, run, tcp_client
from tests.support.waiting import wait_for
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, device_name, mac_address
from worker.network.state import KnownNetwork

pytestmark = pytest.mark.lab

BACK, INGRESS = "back000000000000", "ingress0000000000"
GATEWAYS = {BACK: "10.7.0.1", INGRESS: "10.255.0.1"}
NODES = {"node1": "192.168.55.1", "node2": "192.168.55.2"}
TASKS = {
    "client": (BACK, "node1", "10.7.0.10"),
    "server": (BACK, "node2", "10.7.0.11"),
    "published": (INGRESS, "node2", "10.255.0.10"),
}
VIRTUAL_IP, PUBLISHED = "10.7.0.2", 8080
HOST_TIMEOUT = 1
"""Seconds. The kernel's default is 60."""
PATHS = (
    # The client, the address and port to which it connects, the server, and the server's port.
    ("client", VIRTUAL_IP, 80, "server", 80),
    ("client", VIRTUAL_IP, 50051, "server", 50051),
    ("client", "10.7.0.11", 80, "server", 80),
    ("client", "10.7.0.11", 50051, "server", 50051),
    ("outside", NODES["node1"], PUBLISHED, "published", 80),
    ("outside", NODES["node2"], PUBLISHED, "published", 80),
)


def known_networks() -> dict[str, KnownNetwork]:
    peers: dict[str, dict[str, NetworkPeer]] = {
        BACK: {},
        INGRESS: {node: NetworkPeer(node, (), node, address) for node, address in NODES.items()},
    }
    for task, (network, node, address) in TASKS.items():
        peers[network][task] = NetworkPeer(task, (address,), node, NODES[node], task, serving=True)
    services = {"server": NetworkService("server", ("server",), (VIRTUAL_IP,))}
    back = NetworkSettings("back", 4096, (Subnet("10.7.0.0/16", GATEWAYS[BACK]),))
    ingress = NetworkSettings("ingress", 4097, (Subnet("10.255.0.0/16", GATEWAYS[INGRESS]),), ingress=True)
    return {
        BACK: KnownNetwork(BACK, back, peers[BACK], services),
        INGRESS: KnownNetwork(INGRESS, ingress, peers[INGRESS]),
    }


class Mesh:
    def __init__(self, stack: ExitStack) -> None:
        made = Hosts(stack)
        self.hosts = {node: made.host(number) for number, node in enumerate(NODES, 1)}
        self.places: dict[str, Namespace] = {"outside": made.host(9)}
        for host in self.hosts.values():
            host.set(f"net.netfilter.nf_conntrack_tcp_timeout_close_wait={HOST_TIMEOUT}")
            for network, gateway in GATEWAYS.items():
                host.ip(f"link add {bridge_name(network)} up type bridge")
                host.ip(f"address add {gateway}/16 dev {bridge_name(network)}")
        for task, (network, node, address) in TASKS.items():
            self.places[task] = made.container(
                self.hosts[node], bridge_name(network), address, mac_address((address,)), GATEWAYS[network]
            )
        self.listeners = {
            (server, port): stack.enter_context(self.places[server].call(socket.create_server, ("", port)))
            for server, port in {path[3:] for path in PATHS}
        }
        self.start_daemons()

    def start_daemons(self) -> None:
        ingress = IngressNetwork(bridge_name(INGRESS), device_name(INGRESS), {"published": "10.255.0.10"}, NODES)
        for node, host in self.hosts.items():
            kernel = host.call(Kernel, node)
            assert host.call(kernel.apply, known_networks()) == {}
            host.call(kernel.close)
            host.call(KernelPorts(node).change, {Binding(Protocol.TCP, PUBLISHED): (("10.255.0.10", 80),)}, ingress)

    def connect(self, stack: ExitStack, path: tuple) -> tuple[socket.socket, socket.socket]:
        """Return the client's and the server's end of a new connection."""
        client = stack.enter_context(self.places[path[0]].call(tcp_client, *path[1:3]))
        server = stack.enter_context(self.listeners[path[3:]].accept()[0])
        for end in (client, server):
            end.settimeout(3)
        return client, server


@pytest.fixture(scope="module")
def mesh() -> Iterator[Mesh]:
    with ExitStack() as stack:
        yield Mesh(stack)


def arrives(sender: socket.socket, receiver: socket.socket) -> bool:
    sender.sendall(b"response")
    try:
        return receiver.recv(100) == b"response"
    except OSError:
        return False


@pytest.mark.parametrize("has_restarted", [False, True])
def test_late_response_reaches_the_end_that_has_stopped_sending(mesh: Mesh, has_restarted: bool) -> None:
    with ExitStack() as stack:
        ends = {(path, "client"): mesh.connect(stack, path) for path in PATHS}
        ends |= {(path, "server"): mesh.connect(stack, path)[::-1] for path in PATHS}
        if has_restarted:
            mesh.start_daemons()
        for closing, other in ends.values():
            closing.shutdown(socket.SHUT_WR)
            assert other.recv(100) == b""
        time.sleep(HOST_TIMEOUT + 1)
        # The host's setting does not apply to connections with timeouts of their own, so check these timeouts too.
        for host in mesh.hosts.values():
            tracked = host.call(run, "conntrack", "-L", "-p", "tcp", "--state", "CLOSE_WAIT").splitlines()
            assert min(int(line.split()[2]) for line in tracked) > 24 * 3600
        assert [key for key, (closing, other) in ends.items() if not arrives(other, closing)] == []


def test_connection_to_a_task_address_continues_when_the_hosts_forget_it(mesh: Mesh) -> None:
    with ExitStack() as stack:
        ends = [mesh.connect(stack, path) for path in PATHS if path[1] == "10.7.0.11"]
        for host in mesh.hosts.values():
            host.call(run, "conntrack", "--flush")
        assert [arrives(server, client) for client, server in ends] == [True, True]


@pytest.mark.parametrize("path", [PATHS[0], pytest.param(PATHS[2], marks=pytest.mark.nightly), PATHS[-1]])
def test_connection_is_forgotten_soon_after_both_ends_have_closed(mesh: Mesh, path: tuple) -> None:
    host = mesh.hosts["node1" if path[0] == "client" else "node2"]
    with ExitStack() as stack:
        port = mesh.connect(stack, path)[0].getsockname()[1]
        assert host.call(run, "conntrack", "-L", "-p", "tcp", "--sport", str(port))
    # By default, the kernel keeps the entry for 120 s.
    wait_for("the entry is gone", lambda: not host.call(run, "conntrack", "-L", "-p", "tcp", "--sport", str(port)), 30)
