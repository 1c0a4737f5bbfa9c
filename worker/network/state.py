"""The networks of a node as its managers have described them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from core.model import (
    Meta,
    Network,
    NetworkChange,
    NetworkPeer,
    NetworkService,
    NetworkSettings,
    NetworkSpec,
    NetworkUpdate,
)
from core.settings.network_options import is_encrypted


@dataclass(frozen=True, slots=True)
class KnownNetwork:
    id: str
    settings: NetworkSettings
    peers: Mapping[str, NetworkPeer] = field(default_factory=dict)
    """Containers, and in the ingress network also nodes. The keys are task ids or node ids."""
    services: Mapping[str, NetworkService] = field(default_factory=dict)

    _backends: Mapping[str, Sequence[NetworkPeer]] = field(init=False, repr=False, compare=False)
    _in_releases: Mapping[tuple[str, str], Sequence[NetworkPeer]] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        found: dict[str, list[NetworkPeer]] = {}
        in_releases: dict[tuple[str, str], list[NetworkPeer]] = {}
        for peer in self.peers.values():
            if peer.serving:
                found.setdefault(peer.service_id, []).append(peer)
            elif peer.serves_own_release:
                in_releases.setdefault((peer.service_id, peer.release_id), []).append(peer)
        object.__setattr__(self, "_in_releases", in_releases)
        object.__setattr__(self, "_backends", found)

    @property
    def is_encrypted(self) -> bool:
        return is_encrypted(self.settings.options)

    @property
    def uses_tunnel(self) -> bool:
        return self.is_encrypted or self.settings.is_converting

    @property
    def accepts_plain(self) -> bool:
        return not self.is_encrypted or self.settings.is_converting

    @property
    def has_plain_mtu(self) -> bool:
        """Whether the network is or was plain. The MTU of a running container cannot change safely."""
        return not self.is_encrypted or self.settings.is_converted

    def backends(self, service_id: str) -> Sequence[NetworkPeer]:
        """Return the containers that receive new connections to the service."""
        return self._backends.get(service_id, ())

    def old_backends(self, service: NetworkService) -> Sequence[NetworkPeer]:
        """Return the containers that receive new connections from the service's old clients."""
        if not service.old_clients:
            return ()
        own = [peer for peer in self.peers.values() if peer.service_id == service.service_id]
        return [peer for peer in own if peer.serves_old_clients]

    def backends_in_release(self, service_id: str, client: NetworkPeer) -> Sequence[NetworkPeer]:
        """Return the containers that `client` gets in place of `backends`, because its release has started them."""
        return self._in_releases.get((service_id, client.release_id), ())

    def as_object(self) -> Network:
        """Return the network as a `Network`, without the version and other fields that only managers use."""
        settings = self.settings
        spec = NetworkSpec(
            name=settings.name,
            labels=settings.labels,
            options=settings.options,
            internal=settings.internal,
            attachable=settings.attachable,
            ingress=settings.ingress,
            ipv6=any(":" in subnet.subnet for subnet in settings.subnets),
        )
        return Network(self.id, Meta(created_at=settings.created_at), spec, settings.vni, settings.subnets)


Networks = Mapping[str, KnownNetwork]


def attached_to(networks: Iterable[KnownNetwork], node_id: str) -> set[str]:
    """Return the ids of the node's attached containers, which belong to no service."""
    peers = (peer for network in networks for peer in network.peers.values())
    return {peer.task_id for peer in peers if peer.node_id == node_id and peer.addresses and not peer.service_id}


def memberships(networks: Networks, node_id: str) -> dict[str, list[KnownNetwork]]:
    """Return the networks of each container on the node. The keys are the ids of tasks and attached containers."""
    found: dict[str, list[KnownNetwork]] = {}
    for network in networks.values():
        for peer in network.peers.values():
            if peer.node_id == node_id and peer.addresses:
                found.setdefault(peer.task_id, []).append(network)
    return found


def is_behind_nat(networks: Networks, node_id: str) -> bool:
    """Return whether the leader has seen a NAT in front of the node. Only the ingress network tells this."""
    return any(network.peers[node_id].is_behind_nat for network in networks.values() if node_id in network.peers)


def has_external_access(own: Iterable[KnownNetwork]) -> bool:
    """Return whether a container in the networks `own` may reach the outside.

    The ingress network does not open a container whose other networks are all internal.
    """
    chosen = [network for network in own if not network.settings.ingress]
    return not chosen or not all(network.settings.internal for network in chosen)


def merged(networks: Networks, update: NetworkUpdate) -> Networks:
    """Return the networks after `update`. Unknown networks are added only by changes with `settings`."""
    found = {} if update.complete else {key: known for key, known in networks.items() if key not in update.removed}
    for change in update.changes:
        if change.settings is not None:
            found[change.network_id] = KnownNetwork(change.network_id, change.settings)
        if change.network_id in found:
            found[change.network_id] = _changed(found[change.network_id], change)
    return found


def _changed(network: KnownNetwork, change: NetworkChange) -> KnownNetwork:
    peers = {key: peer for key, peer in network.peers.items() if key not in change.removed_peers}
    services = {key: service for key, service in network.services.items() if key not in change.removed_services}
    return replace(
        network,
        peers=peers | {peer.task_id: peer for peer in change.peers},
        services=services | {service.service_id: service for service in change.services},
    )
