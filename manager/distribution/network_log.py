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
from manager.distribution.change_log import Log

MAX_ENTRIES = 5_000
"""The maximum number of peers or services in one NetworkChange."""


class NetworkLog:
    """One network. `settings` is None until the allocator has assigned the network's subnets.

    In the ingress network, each node is an entrance: a peer that forwards connections to containers. Only nodes with
    containers in this network receive all entrances. The others receive only their own entrance and the shared ones:
    those on nodes with containers, and those of two sample nodes. So the entrance of a new node is sent to few nodes.
    """

    def __init__(self) -> None:
        self.settings: NetworkSettings | None = None
        self.set_at = -1
        """The version of the last change of `settings`."""
        self.peers: Log[NetworkPeer] = Log()
        """The containers, and the shared entrances."""
        self.services: Log[NetworkService] = Log()
        self.entrances: Log[NetworkPeer] = Log()
        """All entrances. The keys are node ids."""
        self.users: Counter[str] = Counter()
        """Maps node ids to the number of the network's containers on the node."""
        self._samples: set[str] = set()
        """The two lowest ids in `entrances`. With them, every node knows another node before any task runs, and can
        check its firewall and its link to the other nodes."""
        self._encoded: dict[tuple[int, int | None], list[bytes]] = {}
        """A cache for `changes_since`, because many nodes receive the same changes."""
        self._encoded_entrances: dict[str, bytes] = {}
        """Maps node ids to serialized NetworkChanges with only the node's entrance. This cache outlasts changes of the
        network, because each node receives all entrances with its first published task."""

    @property
    def is_unused(self) -> bool:
        return self.settings is None and not (self.peers or self.services or self.entrances)

    @property
    def shared_at(self) -> int:
        """The version of the last change that all nodes with this network receive."""
        return max(self.set_at, self.peers.changed_at, self.services.changed_at)

    def changed(self) -> None:
        """Clear the cache of messages. Call this after each change."""
        self._encoded.clear()

    def set_entrance(self, node_id: str, entrance: NetworkPeer | None, version: int) -> bool:
        """Set the node's entrance, or remove it if `entrance` is None. Return whether this changes anything."""
        if entrance == self.entrances.get(node_id):
            return False
        self._encoded_entrances.pop(node_id, None)
        self.entrances.put(node_id, entrance, version)
        self._update_sharing(node_id, version)
        if entrance is not None:
            self._choose_samples({*self._samples, node_id}, version)
        elif node_id in self._samples:
            self._choose_samples({item.node_id for item in self.entrances.since(-1)[0]}, version)
        return True

    def clear_entrances(self, version: int) -> None:
        self._choose_samples(set(), version)
        self.entrances.clear()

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

    def changes_since(self, network_id: str, version: int, entrances: int | None, node_id: str) -> list[bytes]:
        """Return the changes after `version`, or the whole network if necessary, as serialized NetworkUpdates.

        The result also contains the changes of all entrances after the version `entrances`. If `entrances` is None, the
        only entrances in the result are the node's own and the shared ones.

        Serialized NetworkUpdates can be concatenated to one update with all their changes.
        """
        if version < max(self.set_at, self.peers.forgotten, self.services.forgotten):
            version, entrances = -1, None if entrances is None else -1
        elif entrances is not None and -1 < entrances < self.entrances.forgotten:
            version = entrances = -1
        found: list[bytes] = []
        if version < self.shared_at or (entrances is not None and entrances < self.entrances.changed_at):
            known = version, entrances
            if known not in self._encoded:
                self._encoded[known] = list(map(self._encode, self._changes_since(network_id, version, entrances)))
            found += self._encoded[known]
        if entrances is None and (own := self.entrances.changed_after(node_id, version)) is not None:
            found.append(dump(NetworkUpdate(changes=(NetworkChange(network_id, peers=(own,)),))))
        return found

    def _is_shared(self, node_id: str) -> bool:
        return node_id in self.users or node_id in self._samples

    def _choose_samples(self, candidates: set[str], version: int) -> None:
        before, self._samples = self._samples, set(nsmallest(2, candidates))
        for node_id in sorted(before ^ self._samples):
            self._update_sharing(node_id, version)

    def _update_sharing(self, node_id: str, version: int) -> None:
        """Add the node's entrance to `peers` if it is shared, and otherwise remove it from there."""
        entrance = self.entrances.get(node_id)
        wanted = entrance if self._is_shared(node_id) else None
        if wanted != self.peers.get(node_id):
            self.peers.put(node_id, wanted, version)
            if wanted is None and entrance is not None:
                self.entrances.put(node_id, entrance, version)  # nodes that need all entrances must receive it again

    def _changes_since(self, network_id: str, version: int, entrances_since: int | None) -> Iterator[NetworkChange]:
        peers, removed_peers = self.peers.since(version)
        services, removed_services = self.services.since(version)
        if entrances_since is not None:
            entrances, removed_entrances = self.entrances.since(entrances_since)
            peers += [entrance for entrance in entrances if not self._is_shared(entrance.node_id)]
            removed_peers += removed_entrances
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
        entrances = [self._encode_entrance(peer) for peer in change.peers if peer.is_ingress_endpoint]
        update = encode(NetworkUpdate(changes=(replace(change, peers=containers),)))
        update.changes[0].MergeFromString(b"".join(entrances))
        data: bytes = update.SerializeToString(deterministic=True)
        return data

    def _encode_entrance(self, entrance: NetworkPeer) -> bytes:
        if entrance.node_id not in self._encoded_entrances:
            self._encoded_entrances[entrance.node_id] = dump(NetworkChange(peers=(entrance,)))
        return self._encoded_entrances[entrance.node_id]
