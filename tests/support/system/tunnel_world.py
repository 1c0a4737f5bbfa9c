"""Three nodes with the product's tunnels, on hosts that are network namespaces. `World` acts as their leader."""

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from core.model import NetworkPeer, NetworkSettings, Subnet
from core.model.tunnels import PORT, Tunnel
from core.ports import DATA_PATH_PORT
from tests.support.lab.encryption import Capture, Stream
from tests.support.system.namespaces import Hosts, Namespace, udp_client, udp_server
from tests.support.system.wireguard_handshake import initiation
from worker.network.kernel import Kernel
from worker.network.namespace import call_in
from worker.network.plan import bridge_name, mac_address
from worker.network.state import KnownNetwork
from worker.network.tunnel.encryption import Encryption
from worker.network.tunnel.plan import PeerState
from worker.network.tunnel.wireguard import KernelWireGuard, UserspaceWireGuard, find_support

IS_USERSPACE = find_support().is_userspace
SECRET, OTHER, PLAIN = 1, 2, 3
MEMBERS = {SECRET: (1, 2), OTHER: (1, 3), PLAIN: (1, 2)}
"""The nodes with a container in each network."""


def address(network: int, node: int) -> str:
    return f"10.{network}.0.{10 + node}"


def network_id(network: int) -> str:
    return f"net{network}".ljust(25, "x")


class Node:
    def __init__(self, hosts: Hosts, number: int, folder: Path) -> None:
        self.id = f"node{number}"
        self.address = f"192.168.55.{number}"
        self.host = hosts.host(number)
        self.key_file = folder / self.id
        self.certificate = b"first"
        self.networks: dict[str, KnownNetwork] = {}
        self.containers: dict[int, Namespace] = {}
        for network in (network for network, nodes in MEMBERS.items() if number in nodes):
            bridge, own = bridge_name(network_id(network)), address(network, number)
            self.host.ip(f"link add {bridge} up type bridge")
            self.host.ip(f"address add 10.{network}.0.1/16 dev {bridge}")
            self.containers[network] = hosts.container(self.host, bridge, own, mac_address((own,)), f"10.{network}.0.1")
        self.start()

    def start(self) -> None:
        self.encryption = self.host.call(Encryption, self.id, self.key_file, self.certificate, IS_USERSPACE)
        self.kernel = self.host.call(Kernel, self.id, self.encryption)
        self.kernel.restore(self.networks)

    def apply(self, networks: dict[str, KnownNetwork]) -> dict[str, str]:
        self.networks = networks
        return self.host.call(self.kernel.apply, networks)

    def stop(self) -> None:
        self.host.call(self.kernel.remove)
        self.kernel.close()

    @property
    def namespace(self) -> Path:
        return Path("/run/netns", self.encryption.device.namespace)

    def peers(self) -> dict[bytes, PeerState]:
        wireguard = UserspaceWireGuard() if IS_USERSPACE else KernelWireGuard()
        return call_in(self.namespace, lambda: wireguard.peers(self.encryption.device.name), "the tunnel")

    def forget_sessions(self) -> None:
        """Remove the tunnel's peers, and add them again."""
        wireguard = UserspaceWireGuard() if IS_USERSPACE else KernelWireGuard()
        key = self.encryption.keys.current
        assert key is not None
        peers = {public: state.peer for public, state in self.peers().items()}
        for changes in (dict.fromkeys(peers), peers):
            change = partial(wireguard.set, self.encryption.device.name, key.private, changes)
            call_in(self.namespace, change, "the tunnel")

    def begin_handshake_ahead(self, other: Node) -> None:
        """Let `other` accept the first message of a handshake with this node's key, from a clock two hours ahead."""
        own, others = self.encryption.keys.current, other.encryption.keys.current
        assert own is not None
        assert others is not None
        with self.host.call(udp_client, other.address, PORT) as sock:
            sock.send(initiation(own, others.public, int(time.time()) + 7200))
            sock.recv(200)

    def send_in_tunnel(self, payload: bytes, to: str) -> None:
        with call_in(self.namespace, lambda: udp_client(to, DATA_PATH_PORT), "the tunnel") as sock:
            sock.send(payload)


class World:
    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.hosts = Hosts(stack)
        self.nodes = {number: Node(self.hosts, number, folder) for number in (1, 2, 3)}
        for node in self.nodes.values():
            stack.callback(node.stop)
        self.members = dict(MEMBERS)
        self.tunnels: dict[int, Tunnel] = {}
        self._conversion: dict[str, object] = {}
        """The changes of the settings of PLAIN."""
        self._addresses = (f"100.64.0.{number}" for number in range(1, 255))
        self.send()
        for number, node in self.nodes.items():
            assert node.encryption.report is not None
            self.tunnels[number] = Tunnel(node.encryption.report.key, next(self._addresses))
        self.send()

    def networks(self, own: int) -> dict[str, KnownNetwork]:
        found = {}
        for network, numbers in self.members.items():
            subnets = (Subnet(f"10.{network}.0.0/16", f"10.{network}.0.1"),)
            options = {} if network == PLAIN else {"encrypted": ""}
            settings = NetworkSettings(f"n{network}", 4096 + network, subnets, options=options)
            settings = replace(settings, **self._conversion) if network == PLAIN else settings
            peers = {f"t{number}": self._peer(network, number) for number in numbers}
            if own in numbers:
                found[network_id(network)] = KnownNetwork(network_id(network), settings, peers)
        return found

    def _peer(self, network: int, number: int) -> NetworkPeer:
        node = self.nodes[number]
        tunnel = self.tunnels.get(number) if network != PLAIN or self._conversion else None
        return NetworkPeer(f"t{number}", (address(network, number),), node.id, node.address, tunnel=tunnel)

    def send(self, numbers: Sequence[int] = (1, 2, 3)) -> None:
        for number in numbers:
            assert self.nodes[number].apply(self.networks(number)) == {}

    def stream(self, network: int, sender: int, receiver: int, size: int = 0) -> closing[Stream]:
        server = self.nodes[receiver].containers[network].call(udp_server, 0)
        port = server.getsockname()[1]
        client = self.nodes[sender].containers[network].call(udp_client, address(network, receiver), port)
        return closing(Stream(client, server, period=0.02, size=size))

    def capture(self, number: int) -> closing[Capture]:
        return closing(self.nodes[number].host.call(Capture))

    def rotate(self, number: int) -> Iterator[None]:
        """Replace the node's key. Yield after each step."""
        node = self.nodes[number]
        node.certificate += b"+"
        node.encryption.keys.set_certificate(node.certificate)
        node.encryption.begin_rotation()
        new = Tunnel(node.encryption.keys.next_public, next(self._addresses))
        both = replace(self.tunnels[number], next_key=new.key, next_address=new.address)
        for self.tunnels[number] in (both, replace(both, may_switch=True), new):
            self.send()
            yield
        assert node.encryption.report is not None
        assert (node.encryption.report.key, node.encryption.report.next_key) == (new.key, b"")

    def convert(self) -> Iterator[None]:
        """Encrypt the network PLAIN. Yield after each node has applied a stage."""
        encrypted = {"options": {"encrypted": ""}, "is_converted": True}
        for self._conversion in ({"is_converting": True}, {**encrypted, "is_converting": True}, encrypted):
            for number in MEMBERS[PLAIN]:
                self.send([number])
                yield
