"""Networks of tasks, and the messages that describe these networks to nodes."""

from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256

from core.model.meta import Meta
from core.model.tunnels import Tunnel, TunnelReport

DEVICE_PREFIX = "pvx"
"""The names of the VXLAN devices begin with this."""
FIRST_PROBES_TIMEOUT = 30.0
"""Seconds for which a join waits for the result of the new node's probes."""
PROBES = "probe-responses"
"""The network feature of a node whose kernel responds to probes."""


class DataPathState(StrEnum):
    """The progress of a node's probes."""

    CHECKING = "checking"
    CHECKED = "checked"
    UNCHECKED = "unchecked"
    """The node has no partner."""


@dataclass(frozen=True, slots=True)
class Subnet:
    subnet: str = ""
    """Like 10.0.1.0/24; in a spec, empty for an automatic choice."""
    gateway: str = ""
    """The address of every node's bridge; in a spec, empty for the first address."""
    ip_range: str = ""
    """Addresses are only assigned from this part of `subnet`; empty for the whole subnet."""
    reserved: frozendict[str, str] = frozendict()
    """Maps names to addresses that are never assigned."""


@dataclass(frozen=True, slots=True)
class NetworkSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    driver: str = "overlay"
    options: frozendict[str, str] = frozendict()
    internal: bool = False
    """Whether the network has no connection to the outside."""
    attachable: bool = False
    """Whether users can attach containers."""
    ingress: bool = False
    """Whether published ports use this network. A cluster has at most one such network."""
    ipv6: bool = False
    ipam_driver: str = ""
    ipam_options: frozendict[str, str] = frozendict()
    subnets: tuple[Subnet, ...] = ()


@dataclass(frozen=True, slots=True)
class NetworkReference:
    network_id: str = ""
    aliases: tuple[str, ...] = ()
    driver_options: frozendict[str, str] = frozendict()
    address: str = field(default="", metadata={"pyswarm_only": True})
    """The fixed IPv4 address of a service's only task, without a prefix length; empty if the allocator chooses it."""


@dataclass(frozen=True, slots=True)
class NetworkAddress:
    network_id: str = ""
    address: str = ""
    """With the prefix length, like 10.0.1.5/24."""


@dataclass(frozen=True, slots=True)
class Network:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NetworkSpec = field(default_factory=NetworkSpec)
    vni: int = 0
    """0 until the allocator has assigned it."""
    subnets: tuple[Subnet, ...] = ()
    error: str = ""
    """Why the allocator cannot assign a subnet."""
    removed: bool = False
    """Whether a user has removed the network. The object is deleted after the network's last task has ended."""
    is_converted: bool = False
    """Whether the network was plain before it was encrypted. Its containers keep the MTU of a plain network."""


@dataclass(frozen=True, slots=True)
class AttachedContainer:
    """A container that belongs to no service, but is in networks of the cluster."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    node_id: str = ""
    container_id: str = ""
    """Empty until the engine has created the container."""
    name: str = ""
    stopped: bool = False
    """A stopped container keeps its addresses, but its names do not resolve."""
    networks: tuple[NetworkReference, ...] = ()
    requested: tuple[NetworkAddress, ...] = ()
    """The addresses that the user has chosen."""
    addresses: tuple[NetworkAddress, ...] = ()
    """Reserved until the container is removed."""
    error: str = ""
    """Why the allocator cannot assign the addresses."""

    @property
    def network_ids(self) -> frozenset[str]:
        return frozenset(reference.network_id for reference in self.networks)


@dataclass(frozen=True, slots=True)
class NetworkSettings:
    name: str = ""
    vni: int = 0
    subnets: tuple[Subnet, ...] = ()
    internal: bool = False
    ingress: bool = False
    options: frozendict[str, str] = frozendict()
    data_path_port: int = 0
    """The UDP port for packets between nodes; 0 for the default port."""
    labels: frozendict[str, str] = frozendict()
    """This and the next two fields are only shown to users."""
    attachable: bool = False
    created_at: int = 0
    is_converted: bool = False
    is_converting: bool = False
    """Whether nodes accept both plain and encrypted packets. `options` decides which kind they send."""


@dataclass(frozen=True, slots=True)
class NetworkPeer:
    """A task or a user's container in a network.

    In the ingress network, nodes that forward published ports are also peers. Their `addresses` are empty.
    """

    task_id: str = ""
    """For a node, the node's id."""
    addresses: tuple[str, ...] = ()
    """Without prefix lengths."""
    node_id: str = ""
    node_addr: str = ""
    """Other nodes send packets for the container to this address."""
    service_id: str = ""
    """Empty for a user's container."""
    names: tuple[str, ...] = ()
    """Names that resolve only to this container."""
    serving: bool = False
    """Whether new connections to the service may go to this container."""
    is_router: bool = False
    """Whether the container may open connections in the ingress network."""
    tunnel: Tunnel | None = None
    """The tunnel of the peer's node, only in networks that use tunnels. Encrypted packets need it."""
    probed_host: str = ""
    """If set, the peer is the node with this hostname, and exchanges probes with the node that receives the peer."""
    serves_old_clients: bool = False
    """Whether the container gets the connections of `NetworkService.old_clients`."""
    release_id: str = ""
    """See `Task.release_id`."""
    serves_own_release: bool = False
    """Whether the peers with the same `release_id` get this container in place of those that are `serving`."""
    responds_to_probes: bool = False
    """Whether the peer's node does. It is set only for tasks and partners."""
    zone: str = ""
    """The zone of the peer's node. It is empty for partners, and for the tasks of a service that ignores zones."""
    is_behind_nat: bool = False
    """Whether the peer's node is. It is set only for ingress endpoints and partners."""
    relay_addr: str = ""
    """The advertised address of a partner."""

    @property
    def is_ingress_endpoint(self) -> bool:
        """Whether the peer is a node that forwards published ports."""
        return self.task_id == self.node_id


@dataclass(frozen=True, slots=True)
class NetworkService:
    service_id: str = ""
    names: tuple[str, ...] = ()
    virtual_ips: tuple[str, ...] = ()
    """Empty if the service's name resolves to the addresses of its tasks."""
    stack: str = ""
    """The name of the service's stack, if any. Tasks find the names of their own stack first."""
    private_names: tuple[str, ...] = ()
    """Names that resolve only for the tasks of `stack`."""
    old_clients: tuple[str, ...] = ()
    """The ids of tasks whose connections go to the peers with `serves_old_clients`, while there are such peers."""
    resolves_to_self: bool = False
    """Whether the service's own tasks find their own addresses under its names, so that they can listen on them."""


@dataclass(frozen=True, slots=True)
class NetworkChange:
    """If `settings` is set, the node first discards its copy of the network."""

    network_id: str = ""
    settings: NetworkSettings | None = None
    peers: tuple[NetworkPeer, ...] = ()
    removed_peers: tuple[str, ...] = ()
    """Task ids."""
    services: tuple[NetworkService, ...] = ()
    removed_services: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NetworkUpdate:
    """After a reconnection, versions can be lower than before. So nodes apply updates in the order of arrival."""

    version: int = 0
    complete: bool = False
    """Whether the node removes all networks that are not in `changes`."""
    changes: tuple[NetworkChange, ...] = ()
    """Applied in order. A large network is split into several changes."""
    removed: tuple[str, ...] = ()
    more: bool = False
    """Whether the next update continues this one. Both are applied together."""


@dataclass(frozen=True, slots=True)
class NetworkError:
    network_id: str = ""
    message: str = ""


@dataclass(frozen=True, slots=True)
class NetworkAck:
    """Confirms the update with this version and all earlier updates."""

    version: int = 0
    errors: tuple[NetworkError, ...] = ()
    tunnel: TunnelReport | None = None
    """None if the node has no key."""


def describe_overlap(name: str, is_ingress: bool, subnet: str, host_subnet: str) -> str:
    """Return the error for a network whose subnet overlaps with a subnet of the node's host."""
    advice = "remove the network and create it again without --subnet"
    if is_ingress:
        advice = (
            "tasks on this node do not see the addresses of clients; to replace the network, remove the published "
            f"ports of all services, run `pyswarm network rm {name}`, then `pyswarm network create --ingress {name}`"
        )
    address, _, length = host_subnet.partition("/")
    if length == ("128" if ":" in address else "32"):
        use = "which the host uses as a DNS server, a gateway, a peer or its own address"
        return f"its subnet {subnet} contains {address}, {use}: {advice}"
    return f"its subnet {subnet} overlaps with the host's subnet {host_subnet}: {advice}"


def node_mac_address(node_id: str) -> str:
    """Return the MAC address of the node's bridge in the ingress network."""
    digest = sha256(node_id.encode()).digest()
    return ":".join(f"{byte:02x}" for byte in (0x02, 0x77, *digest[:4]))
