"""One network, as nodes receive it: its settings, its services, and its peers, such as containers.

The log stores the version of each item's last change. So a node receives only the changes after the version that the
node already has.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from heapq import nsmallest

from core.codec import dump, encode
from core.model import NetworkChange, NetworkPeer, NetworkService, NetworkSettings, NetworkUpdate
from manager.networks.change_log import Log

MAX_ENTRIES = 5_000
"""The maximum number of peers or services in one NetworkChange."""


class NetworkLog:
    """One network. `settings` is None until the allocator has assigned the network's subnets.

    In the ingress network, each node is an ingress endpoint: a peer that forwards connections to containers. Only nodes
    with containers in this network receive all endpoints. The others receive only their own endpoint and the shared
    ones: those on nodes with containers, and those of two sample nodes. So a new node's endpoint is sent to few nodes.
    """

    def __init__(self) -> None:
        self.settings: NetworkSettings | None = None
        self.is_encrypted = False
        self.uses_tunnel = False
        """Whether the network is encrypted, or is being converted."""
        self.set_at = -1
        """The version of the last change of `settings`."""
        self.peers: Log[NetworkPeer] = Log()
        """The containers, and the shared endpoints."""
        self.services: Log[NetworkService] = Log()
        self.endpoints: Log[NetworkPeer] = Log()
        """All endpoints. The keys are node ids."""
        self.users: Counter[str] = Counter()
        """Maps node ids to the number of the network's containers on the node. An endpoint that is reached only
        through its tunnel counts as a container, because any node may have to connect to it."""
        self._samples: set[str] = set()
        """The two lowest ids in `endpoints`. With them, every node knows another node before any task runs, and can
        check its firewall and its link to the other nodes. An encrypted network has none, because every node would be
        a peer of their tunnels."""
        self._encoded: dict[tuple[int, int | None], list[bytes]] = {}
        """A cache for `changes_since`, because many nodes receive the same changes."""
        self._encoded_endpoints: dict[str, bytes] = {}
        """Maps node ids to serialized NetworkChanges with only the node's endpoint. This cache outlasts changes of the
        network, because each node receives all endpoints with its first published task."""

    @property
    def is_unused(self) -> bool:
        return self.settings is None and not (self.peers or self.services or self.endpoints)

    @property
    def shared_at(self) -> int:
        """The version of the last change that all nodes with this network receive."""
        return max(self.set_at, self.peers.changed_at, self.services.changed_at)

    def changed(self) -> None:
        """Clear the cache of messages. Call this after each change."""
        self._encoded.clear()

    def set_endpoint(self, node_id: str, endpoint: NetworkPeer | None, version: int) -> bool:
        """Set the node's endpoint, or remove it if `endpoint` is None. Return whether this changes anything."""
        old = self.endpoints.get(node_id)
        if endpoint == old:
            return False
        self._encoded_endpoints.pop(node_id, None)
        self.endpoints.put(node_id, endpoint, version)
        if _needs_tunnel(endpoint):
            self.add_user(node_id, version)
        if _needs_tunnel(old):
            self.remove_user(node_id, version)
        self._update_sharing(node_id, version)
        if endpoint is not None:
            self._choose_samples({*self._samples, node_id}, version)
        elif node_id in self._samples:
            self._choose_samples({item.node_id for item in self.endpoints.since(-1)[0]}, version)
        return True

    def clear_endpoints(self, version: int) -> None:
        self._choose_samples(set(), version)
        for endpoint in filter(_needs_tunnel, self.endpoints.since(-1)[0]):
            self.remove_user(endpoint.node_id, version)
        self.endpoints.clear()

    def add_user(self, node_id: str, version: int) -> None:
        """Add a container of the node."""
        self.users[node_id] += 1
        self._update_sharing(node_id, version)

    def remove_user(self, node_id: str, version: int) -> None:
        """Remove a container of the node."""
        self.users[node_id] -= 1
        if not self.users[node_id]:
            del self.users[node_id]
            self._update_sharing(node_id, version)

    def changes_since(self, network_id: str, version: int, endpoints: int | None, node_id: str) -> list[bytes]:
        """Return the changes after `version`, or the whole network if necessary, as serialized NetworkUpdates.

        The result also contains the changes of all endpoints after the version `endpoints`. If `endpoints` is None, the
        only endpoints in the result are the node's own and the shared ones.

        Serialized NetworkUpdates can be concatenated to one update with all their changes.
        """
        if version < max(self.set_at, self.peers.forgotten, self.services.forgotten):
            version, endpoints = -1, None if endpoints is None else -1
        elif endpoints is not None and -1 < endpoints < self.endpoints.forgotten:
            version = endpoints = -1
        found: list[bytes] = []
        if version < self.shared_at or (endpoints is not None and endpoints < self.endpoints.changed_at):
            known = version, endpoints
            if known not in self._encoded:
                self._encoded[known] = list(map(self._encode, self._changes_since(network_id, version, endpoints)))
            found += self._encoded[known]
        if endpoints is None and (own := self.endpoints.changed_after(node_id, version)) is not None:
            found.append(dump(NetworkUpdate(changes=(NetworkChange(network_id, peers=(own,)),))))
        return found

    def _is_shared(self, node_id: str) -> bool:
        return node_id in self.users or node_id in self._samples

    def _choose_samples(self, candidates: set[str], version: int) -> None:
        before, self._samples = self._samples, set(nsmallest(0 if self.uses_tunnel else 2, candidates))
        for node_id in sorted(before ^ self._samples):
            self._update_sharing(node_id, version)

    def _update_sharing(self, node_id: str, version: int) -> None:
        """Add the node's endpoint to `peers` if it is shared, and otherwise remove it from there."""
        endpoint = self.endpoints.get(node_id)
        wanted = endpoint if self._is_shared(node_id) else None
        if wanted != self.peers.get(node_id):
            self.peers.put(node_id, wanted, version)
            if wanted is None and endpoint is not None:
                self.endpoints.put(node_id, endpoint, version)  # nodes that need all endpoints must receive it again

    def _changes_since(self, network_id: str, version: int, endpoints_since: int | None) -> Iterator[NetworkChange]:
        peers, removed_peers = self.peers.since(version)
        services, removed_services = self.services.since(version)
        if endpoints_since is not None:
            endpoints, removed_endpoints = self.endpoints.since(endpoints_since)
            peers += [endpoint for endpoint in endpoints if not self._is_shared(endpoint.node_id)]
            removed_peers += removed_endpoints
        if version == -1:
            begin = NetworkChange(network_id, self.settings)
        else:
            removed = tuple(removed_peers), tuple(removed_services)
            begin = NetworkChange(network_id, removed_peers=removed[0], removed_services=removed[1])
        for first in range(0, max(len(peers), len(services), 1), MAX_ENTRIES):
            part = slice(first, first + MAX_ENTRIES)
            yield replace(begin, peers=tuple(peers[part]), services=tuple(services[part]))
            begin = NetworkChange(network_id)

    def _encode(self, change: NetworkChange) -> bytes:
        """Return a serialized NetworkUpdate with the change."""
        containers = tuple(peer for peer in change.peers if not peer.is_ingress_endpoint)
        endpoints = [self._encode_endpoint(peer) for peer in change.peers if peer.is_ingress_endpoint]
        update = encode(NetworkUpdate(changes=(replace(change, peers=containers),)))
        update.changes[0].MergeFromString(b"".join(endpoints))
        data: bytes = update.SerializeToString(deterministic=True)
        return data

    def _encode_endpoint(self, endpoint: NetworkPeer) -> bytes:
        if endpoint.node_id not in self._encoded_endpoints:
            self._encoded_endpoints[endpoint.node_id] = dump(NetworkChange(peers=(endpoint,)))
        return self._encoded_endpoints[endpoint.node_id]


def _needs_tunnel(endpoint: NetworkPeer | None) -> bool:
    return endpoint is not None and endpoint.is_behind_nat and endpoint.tunnel is not None
