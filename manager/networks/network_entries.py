"""Converts objects of the store to network descriptions, which the dispatcher sends to nodes.

A peer is a container in one network. An entry has the names and virtual IPs of a service in one network.
"""

from bisect import bisect_left, insort
from collections.abc import Collection
from dataclasses import replace

from core.model import (
    AttachedContainer,
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkPeer,
    NetworkService,
    NetworkSettings,
    Node,
    NodeDescription,
    NodeState,
    Service,
    StoreObject,
    Task,
    TaskState,
)
from core.model.network import PROBES
from core.model.tunnels import Tunnel
from core.settings.labels import STACK
from core.settings.one_offs import OF_STACK
from core.settings.routes import is_router
from core.settings.service import settings_of as service_settings_of
from core.settings.task_template import hostname_of
from core.settings.teams import stack_of
from core.settings.zones import zone_of
from manager.allocator.hostnames import SHORT_ID
from manager.rules.encryption import can_encrypt, is_converting
from manager.rules.impairments import lacks_ingress
from manager.state.store import View

_REACH = 2
"""A node's partners are so many nodes before it and after it in the ring."""


def settings_of(view: View, network: Network) -> NetworkSettings:
    cluster = view.cluster
    return NetworkSettings(
        name=network.spec.name,
        vni=network.vni,
        subnets=network.subnets,
        internal=network.spec.internal,
        ingress=network.spec.ingress,
        options=network.spec.options,
        data_path_port=cluster.data_path_port if cluster is not None else 0,
        labels=network.spec.labels,
        attachable=network.spec.attachable,
        created_at=network.meta.created_at,
        is_converted=network.is_converted,
        is_converting=is_converting(view, network),
    )


def entries_of(
    service: Service, ingress: set[str], shared: Collection[str] = (), old_clients: tuple[str, ...] = ()
) -> dict[str, NetworkService]:
    """Return the service's entry in each network. A service that waits for its virtual IP has no entry.

    In the networks that its team shares with others, its aliases are private.
    """
    virtual_ips: dict[str, tuple[str, ...]] = {}
    for item in service.endpoint.virtual_ips:
        virtual_ips[item.network_id] = (*virtual_ips.get(item.network_id, ()), _without_prefix(item.address))
    aliases = {reference.network_id: reference.aliases for reference in service.spec.task.networks}
    labels = service.spec.labels
    is_dnsrr = (service.spec.endpoint or EndpointSpec()).mode is EndpointMode.DNSRR
    entries = {
        network_id: NetworkService(
            service.id,
            () if network_id in ingress else (service.spec.name, *aliases.get(network_id, ())),
            virtual_ips.get(network_id, ()),
            "" if network_id in ingress else labels.get(STACK) or labels.get(OF_STACK, ""),
            old_clients=() if network_id in ingress else old_clients,
            resolves_to_self=network_id not in ingress and _resolves_to_self(service),
        )
        for network_id in (virtual_ips.keys() | aliases.keys() if is_dnsrr else virtual_ips)
    }
    for key in entries.keys() & shared:
        name, *private = entries[key].names
        entries[key] = replace(entries[key], names=(name,), private_names=tuple(private), stack=stack_of(name))
    return entries


def _resolves_to_self(service: Service) -> bool:
    """Return whether the service has one replica and the policy `safe`. More replicas may use the name to meet."""
    spec = service.spec
    return service_settings_of(spec).has_safe_defaults and spec.mode.has_replicas and spec.replicas == 1


def peers_of(
    task: Task,
    node: Node,
    ingress: set[str],
    may_serve: bool,
    shared: Collection[str] = (),
    is_former: bool = False,
    zone: str = "",
) -> dict[str, NetworkPeer]:
    """Return the task's peer in each network; none if the task is not assigned yet or has ended.

    In the networks that its team shares with others, its hostname does not resolve. `is_former` is whether only
    old clients reach it.
    """
    if not (task.addresses and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING):
        return {}
    addresses: dict[str, tuple[str, ...]] = {}
    for item in task.addresses:
        addresses[item.network_id] = (*addresses.get(item.network_id, ()), _without_prefix(item.address))
    names = _names(task, node)
    node_addr = reach_of(node)[0]
    return {
        network_id: NetworkPeer(
            task.id,
            found,
            node.id,
            node_addr,
            task.service_id,
            () if network_id in ingress else names[:1] if network_id in shared else names,
            # The ingress state, not this value, determines which tasks get connections to published ports.
            may_serve and network_id not in ingress,
            is_router(task),
            serves_old_clients=is_former and network_id not in ingress,
            responds_to_probes=responds_to_probes(node),
            zone=zone,
        )
        for network_id, found in addresses.items()
    }


def peers_of_container(container: AttachedContainer, node: Node) -> dict[str, NetworkPeer]:
    """Return the container's peer in each network.

    While the container is stopped or its node is down, other containers may use its names. So these names are omitted.
    """
    addresses: dict[str, tuple[str, ...]] = {}
    for item in container.addresses:
        addresses[item.network_id] = (*addresses.get(item.network_id, ()), _without_prefix(item.address))
    addr, is_down, _ = reach_of(node)
    own = () if container.stopped or is_down else (container.name, container.container_id[:SHORT_ID])
    aliases = {reference.network_id: reference.aliases for reference in container.networks if own}
    return {
        network_id: NetworkPeer(
            container.id,
            found,
            node.id,
            addr,
            names=tuple(dict.fromkeys(name for name in (*own, *aliases.get(network_id, ())) if name)),
            zone=zone_of(node),
        )
        for network_id, found in addresses.items()
    }


def _names(task: Task, node: Node) -> tuple[str, ...]:
    container = task.status.container
    short_id = container.container_id[:SHORT_ID] if container and task.status.state is TaskState.RUNNING else ""
    # While a prepared task awaits the stop of its predecessor, their common hostname must lead only to that one.
    hostname = "" if task.replaces else hostname_of(task, node.description or NodeDescription())
    names = (task.name, hostname, short_id)
    return tuple(dict.fromkeys(name for name in names if name))


def reach_of(node: Node) -> tuple[str, bool, str]:
    """Return the node's address for VXLAN packets, whether the node is down, and its hostname."""
    addr = node.description.data_path_addr if node.description is not None else ""
    hostname = node.description.hostname if node.description is not None else ""
    return addr or node.status.addr, node.status.state is NodeState.DOWN, hostname


def prefers_zone(service: StoreObject | None) -> bool:
    return isinstance(service, Service) and service_settings_of(service.spec).prefers_zone


def responds_to_probes(node: Node) -> bool:
    return node.description is not None and PROBES in node.description.network_features


def tunnel_of(node: Node) -> Tunnel | None:
    """Return the node's tunnel; None if it has no key, or cannot use it."""
    return node.tunnel if can_encrypt(node) else None


def _without_prefix(address: str) -> str:
    return address.partition("/")[0]


class ProbeRing:
    """The nodes that send probes and are not down, ordered by id.

    Each node has at most four partners, and is their partner too. With up to five nodes, these are all pairs.
    """

    def __init__(self) -> None:
        self._order: list[str] = []
        self._peers: dict[str, NetworkPeer] = {}

    def update(self, node: Node, is_deleted: bool) -> set[str]:
        """Record the node. Return the ids of the nodes whose partners may have changed."""
        addr, is_down, hostname = reach_of(node)
        peer = NetworkPeer(
            f"{node.id}-probes",
            node_id=node.id,
            node_addr=addr,
            probed_host=hostname or node.id,
            responds_to_probes=True,
            tunnel=tunnel_of(node),
            is_behind_nat=bool(node.nat_address),
            relay_addr=node.status.addr,
        )
        can_respond = responds_to_probes(node) and not (is_down or is_deleted or lacks_ingress(node))
        wanted = peer if can_respond and addr else None
        if wanted == self._peers.get(node.id):
            return set()
        before = self.partners(node.id)
        if self._peers.pop(node.id, None) is not None:
            self._order.remove(node.id)
        if wanted is not None:
            self._peers[node.id] = wanted
            insort(self._order, node.id)
        return {node.id, *(partner.node_id for partner in (*before, *self.partners(node.id)))}

    def partners(self, node_id: str) -> tuple[NetworkPeer, ...]:
        if node_id not in self._peers:
            return ()
        index = bisect_left(self._order, node_id)
        near = {self._order[(index + step) % len(self._order)] for step in range(-_REACH, _REACH + 1)}
        return tuple(self._peers[key] for key in sorted(near - {node_id}))
