"""Plans the kernel's VXLAN devices, forwarding entries and addresses for a node's networks.

A VXLAN device connects a network's bridge on this node to the bridges on other nodes. It sends only
to containers and nodes that the managers have announced.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple

from core.model.ingress import IngressNetwork
from core.model.network import DEVICE_PREFIX, NetworkPeer, node_mac_address
from core.model.node_addresses import OVERLAY_ADDRESSES, can_send, is_public, overlay_address
from core.ports import DATA_PATH_PORT
from worker.network.state import KnownNetwork, Networks

BRIDGE_PREFIX = "psw"
DEFAULT_BRIDGE = f"{BRIDGE_PREFIX}0"
"""On a node without an engine, the bridge of tasks without networks."""
_CONVERTED_PREFIX = f"{DEVICE_PREFIX}_"
_BRIDGE_NAME = re.compile(f"{BRIDGE_PREFIX}[0-9a-z]{{12}}")
_DEVICE_NAME = re.compile(f"{DEVICE_PREFIX}[0-9a-z_][0-9a-z]{{11}}")
LOOPBACK = "lo"
ROUTE_PROTOCOL = "140"
"""Marks this program's routes."""
_OVERHEAD_IPV4, _OVERHEAD_IPV6 = 50, 70
"""The bytes that VXLAN adds to a packet."""
_TUNNEL_IPV4, _TUNNEL_IPV6 = 60, 80
"""The bytes that WireGuard adds. Inside the tunnel, VXLAN always uses IPv4."""
_FULL_MTU = 1500 - _OVERHEAD_IPV4
_FULL_ENCRYPTED_MTU = _FULL_MTU - _TUNNEL_IPV4
_MTU_OPTION = "com.docker.network.driver.mtu"


class NodeLink(NamedTuple):
    address: str = ""
    """Empty if the kernel chooses the address."""
    mtu: int = 1500

    @property
    def container_mtu(self) -> int:
        return self.mtu - (_OVERHEAD_IPV6 if ":" in self.address else _OVERHEAD_IPV4)

    @property
    def tunnel_mtu(self) -> int:
        return self.mtu - (_TUNNEL_IPV6 if ":" in self.address else _TUNNEL_IPV4)

    @property
    def encrypted_mtu(self) -> int:
        """The size of the largest packet of a container that passes the tunnel in one piece."""
        return self.tunnel_mtu - _OVERHEAD_IPV4

    def may_use_nat(self, other: str) -> bool:
        """Return whether a NAT probably translates this node's packets to the node with the address `other`."""
        return not self.address or (is_public(other) and not is_public(self.address))


DEFAULT_LINK = NodeLink()


class Device(NamedTuple):
    bridge: str
    vni: int
    port: int
    local: str
    mtu: int
    is_encrypted: bool = False
    """Whether the device sends and receives in the tunnel's namespace."""


class Underlay(NamedTuple):
    """The tunnel's device."""

    namespace: str
    number: int
    """The interface index."""


class Plan(NamedTuple):
    devices: Mapping[str, Device]
    nodes: Mapping[tuple[str, str], str]
    """Maps (device, MAC address) to the IP address of the node that receives the packets for the MAC address."""
    ports: frozenset[tuple[str, str]]
    """(device, MAC address) of all containers and nodes that a bridge reaches through its device."""
    neighbours: Mapping[tuple[str, str], str]
    """Maps (device, IP address) to MAC addresses, for the device's responses to ARP requests and neighbour
    solicitations."""
    virtual_ips: frozenset[tuple[str, str]]
    """(interface, address). IPv4 addresses on LOOPBACK work on all bridges. An IPv6 address has to be on its network's
    bridge."""
    overlay_routes: frozenset[tuple[str, str]] = frozenset()
    """(bridge, this node's overlay address) for the route to the other nodes' overlay addresses."""


EMPTY = Plan({}, {}, frozenset(), {}, frozenset())


class Commands(NamedTuple):
    """Lines for `ip -batch` (`links`, `addresses`) and `bridge -batch` (`forwarding`).

    Run them in the order of the fields.
    """

    links: tuple[str, ...]
    forwarding: tuple[str, ...]
    addresses: tuple[str, ...]


def short(network_id: str) -> str:
    return network_id[:12]


def bridge_name(network_id: str) -> str:
    return BRIDGE_PREFIX + short(network_id)


def device_name(network_id: str) -> str:
    return DEVICE_PREFIX + short(network_id)


def is_bridge(interface: str) -> bool:
    """Return whether `bridge_name` can have given this name. Other programs' names may have the same prefix."""
    return bool(_BRIDGE_NAME.fullmatch(interface))


def is_device(interface: str) -> bool:
    """Return whether `device_name` or `tunnel_device_name` can have given this name."""
    return bool(_DEVICE_NAME.fullmatch(interface))


def tunnel_device_name(network: KnownNetwork) -> str:
    """Return the name of the device for encrypted packets. During a conversion, it exists beside the plain one."""
    return _CONVERTED_PREFIX + short(network.id)[:-1] if network.has_plain_mtu else device_name(network.id)


def sending_device_name(network: KnownNetwork) -> str:
    return tunnel_device_name(network) if network.is_encrypted else device_name(network.id)


def devices_of(network: KnownNetwork) -> dict[str, bool]:
    """Return the names of the network's devices. The values tell whether a device encrypts."""
    found = {device_name(network.id): False} if network.accepts_plain else {}
    return found | ({tunnel_device_name(network): True} if network.uses_tunnel else {})


@lru_cache(maxsize=10_000)
def mac_address(addresses: tuple[str, ...]) -> str:
    first = next(address for address in addresses if ":" not in address)
    return "02:42:" + bytes(map(int, first.split("."))).hex(":")


def mtu(network: KnownNetwork, link: NodeLink) -> int:
    wanted = network.settings.options.get(_MTU_OPTION, "")
    if network.has_plain_mtu:
        return min(int(wanted) if wanted.isdecimal() else _FULL_MTU, link.container_mtu)
    return min(int(wanted) if wanted.isdecimal() else _FULL_ENCRYPTED_MTU, link.encrypted_mtu)


def own_address(networks: Networks, node_id: str) -> str:
    """Return the address at which the other nodes reach this node; empty if unknown."""
    peers = (peer for network in networks.values() for peer in network.peers.values())
    return next((peer.node_addr for peer in peers if peer.node_id == node_id), "")


def without_unusable_peers(networks: Networks, node_id: str) -> Networks:
    """Return the networks without the peers to whose nodes this node cannot send packets.

    Such a peer gets no entry, rule, name or client on this node. The managers report its node.
    """
    own = own_address(networks, node_id)
    found = dict(networks)
    for key, network in networks.items():
        addresses = {peer.node_addr for peer in network.peers.values()} - {"", own}
        is_encrypted = network.is_encrypted
        if unusable := {address for address in addresses if not can_send(own, address, is_encrypted)}:
            peers = {name: peer for name, peer in network.peers.items() if peer.node_addr not in unusable}
            found[key] = replace(network, peers=peers)
    return found


def skipped_peers(described: Networks, usable: Networks) -> frozenset[tuple[str, str]]:
    """Return the network's id and the peer's id for each peer that `without_unusable_peers` has left out."""
    changed = (key for key, network in described.items() if usable[key] is not network)
    return frozenset((key, peer) for key in changed for peer in described[key].peers.keys() - usable[key].peers.keys())


def is_isolated(described: Networks, usable: Networks, node_id: str) -> bool:
    """Return whether `without_unusable_peers` has left no other node, and so this node's own address is the odd one.

    With only one other node, either address may be the odd one.
    """

    def others(networks: Networks) -> set[str]:
        return {peer.node_id for network in networks.values() for peer in network.peers.values()} - {node_id}

    return not others(usable) and len(others(described)) > 1


def ingress_network(
    networks: Networks, unusable: frozenset[str] = frozenset(), distant: frozenset[str] = frozenset()
) -> IngressNetwork | None:
    for network in networks.values():
        if network.settings.ingress:
            peers = network.peers.values()
            tasks = {peer.task_id: address for peer in peers for address in peer.addresses if ":" not in address}
            nodes = {peer.node_id: peer.node_addr for peer in peers if not peer.addresses}
            device = sending_device_name(network)
            return IngressNetwork(
                bridge_name(network.id), device, frozendict(tasks), frozendict(nodes), unusable, distant
            )
    return None


def plan(networks: Networks, node_id: str, link: NodeLink = DEFAULT_LINK, has_tunnel: bool = True) -> Plan:
    """Return the devices and entries that the node needs. Without a tunnel, encrypted networks get no device."""
    devices: dict[str, Device] = {}
    nodes: dict[tuple[str, str], str] = {}
    neighbours: dict[tuple[str, str], str] = {}
    for network in networks.values():
        for name, is_encrypted in devices_of(network).items():
            if is_encrypted and not has_tunnel:
                continue
            devices[name] = _device(network, link, is_encrypted)
            for peer in network.peers.values():
                destination = _destination(peer, is_encrypted)
                if peer.node_id == node_id or not destination:
                    continue
                if is_encrypted != network.is_encrypted and not can_send(link.address, peer.node_addr):
                    continue  # a node of the other IP version, which a conversion has just made reachable
                mac = mac_of(peer)
                nodes[name, mac] = destination
                for address in _addresses_of(peer, is_encrypted):
                    neighbours[name, address] = mac
    sending = set(map(sending_device_name, networks.values()))
    ports = frozenset(key for key in nodes if key[0] in sending)
    routes = frozenset(_overlay_routes(networks, node_id))
    local = frozenset(_virtual_ips(networks)) | {(LOOPBACK, address) for _, address in routes}
    return Plan(devices, nodes, ports, neighbours, local, routes)


def mac_of(peer: NetworkPeer) -> str:
    """Return the peer's MAC address. A peer without addresses is a node in the ingress network."""
    return mac_address(peer.addresses) if peer.addresses else node_mac_address(peer.node_id)


def is_entry(command: str) -> bool:
    """Return whether a line of `Commands` concerns a single peer."""
    return command.startswith(("fdb ", "neigh "))


def peer_of(command: str, network: KnownNetwork) -> NetworkPeer | None:
    """Return the peer that the entry in `command` is for; None if it is not, or no longer, in `network`."""
    words = set(command.split())
    if words.isdisjoint(devices_of(network)):
        return None
    return next((peer for peer in network.peers.values() if mac_of(peer) in words), None)


def concerns(command: str, network: KnownNetwork) -> bool:
    """Return whether a line of `Commands` names a link of the network."""
    return not set(command.split()).isdisjoint((bridge_name(network.id), *devices_of(network)))


def _device(network: KnownNetwork, link: NodeLink, is_encrypted: bool) -> Device:
    return Device(
        bridge=bridge_name(network.id),
        vni=network.settings.vni,
        port=network.settings.data_path_port or DATA_PATH_PORT,
        local="" if is_encrypted else link.address,
        mtu=mtu(network, link),
        is_encrypted=is_encrypted,
    )


def _destination(peer: NetworkPeer, is_encrypted: bool) -> str:
    """Return the address that receives the VXLAN packets for a peer; empty if it is unknown."""
    if is_encrypted:
        return peer.tunnel.address if peer.tunnel else ""
    return peer.node_addr


def _addresses_of(peer: NetworkPeer, is_encrypted: bool) -> tuple[str, ...]:
    """Return the addresses of a container, or the overlay address of a node."""
    return peer.addresses or ((overlay_address(peer.node_id),) if is_encrypted else ())


def _overlay_routes(networks: Networks, node_id: str) -> Iterator[tuple[str, str]]:
    for network in networks.values():
        if network.settings.ingress and network.is_encrypted:
            yield bridge_name(network.id), overlay_address(node_id)


def _virtual_ips(networks: Networks) -> Iterator[tuple[str, str]]:
    """Yield the interface and the address of each virtual IP."""
    for network in networks.values():
        for service in network.services.values():
            for address in service.virtual_ips:
                is_ipv6 = ":" in address
                interface = bridge_name(network.id) if is_ipv6 else LOOPBACK
                yield interface, address


def commands(old: Plan, new: Plan, underlay: Underlay | None = None) -> Commands:
    """Return the commands that change `old` to `new`. Devices for encrypted packets need the `underlay`."""
    replaced = {name for name, device in old.devices.items() if new.devices.get(name) != device}
    kept = Plan(  # the kernel deletes the entries of a device together with the device
        {name: device for name, device in old.devices.items() if name not in replaced},
        {key: value for key, value in old.nodes.items() if key[0] not in replaced},
        frozenset(key for key in old.ports if key[0] not in replaced),
        {key: value for key, value in old.neighbours.items() if key[0] not in replaced},
        old.virtual_ips,
        old.overlay_routes,
    )
    links = [f"link delete {name}" for name in sorted(replaced)]
    settings = []
    for name, device in new.devices.items():
        if name not in kept.devices:
            links += _new_device(name, device, underlay)
            # `flood off` does not affect multicasts, so the device still receives and answers neighbour solicitations.
            settings.append(f"link set dev {name} learning off flood off")
    return Commands(tuple(links), (*settings, *_forwarding(kept, new)), tuple(_addresses(kept, new)))


def _new_device(name: str, device: Device, underlay: Underlay | None) -> list[str]:
    local = f" local {device.local}" if device.local else ""
    kind = _on_tunnel(name, underlay) if device.is_encrypted else "type vxlan"
    # udev would replace a random address, and the kernel then deletes the device's neighbour entries.
    mac = (b"\xfe" + sha256(f"{name}{local}".encode()).digest()[:5]).hex(":")
    link = f"{name} address {mac} mtu {device.mtu}"
    return [
        f"link add {link} {kind} id {device.vni} dstport {device.port}{local} nolearning proxy",
        f"link set {name} master {device.bridge} up",
    ]


def _on_tunnel(name: str, underlay: Underlay | None) -> str:
    """Return the arguments of `ip link add` that put a device on the tunnel. Without a tunnel, the command fails."""
    if underlay is None:
        return ""
    # With `dev`, the kernel deletes the device together with the tunnel, which starts the repair at once. But it also
    # limits the device to the tunnel's MTU.
    lower = "" if name.startswith(_CONVERTED_PREFIX) else f" dev if{underlay.number}"
    return f"link-netns {underlay.namespace} type vxlan{lower}"


def _forwarding(old: Plan, new: Plan) -> Iterable[str]:
    for device, mac in old.nodes.keys() - new.nodes.keys():
        yield f"fdb delete {mac} dev {device} self"
    for device, mac in old.ports - new.ports:
        yield f"fdb delete {mac} dev {device} master"
    for (device, mac), node in new.nodes.items():
        if old.nodes.get((device, mac)) != node:
            yield f"fdb replace {mac} dev {device} dst {node} self permanent"
    for device, mac in new.ports - old.ports:
        yield f"fdb replace {mac} dev {device} master static"


def _addresses(old: Plan, new: Plan) -> Iterable[str]:
    for device, address in old.neighbours.keys() - new.neighbours.keys():
        yield f"neigh delete {address} dev {device}"
    for (device, address), mac in new.neighbours.items():
        if old.neighbours.get((device, address)) != mac:
            yield f"neigh replace {address} lladdr {mac} dev {device} nud permanent"
    for interface, address in old.virtual_ips - new.virtual_ips:
        if interface == LOOPBACK:
            yield f"route delete local {address} dev {LOOPBACK} table local proto {ROUTE_PROTOCOL}"
        else:
            yield f"address delete {address}/128 dev {interface}"
    for interface, address in new.virtual_ips - old.virtual_ips:
        if interface == LOOPBACK:
            yield f"route replace local {address} dev {LOOPBACK} table local scope host proto {ROUTE_PROTOCOL}"
        else:  # without a preferred lifetime, the host does not use the address for connections of its own
            yield f"address replace {address}/128 dev {interface} nodad preferred_lft 0"
    for bridge, _ in old.overlay_routes - new.overlay_routes:
        yield f"route delete {OVERLAY_ADDRESSES} dev {bridge} proto {ROUTE_PROTOCOL}"
    for bridge, address in new.overlay_routes - old.overlay_routes:
        # `replace` would delete another program's route to the same addresses.
        yield f"route append {OVERLAY_ADDRESSES} dev {bridge} src {address} proto {ROUTE_PROTOCOL}"
