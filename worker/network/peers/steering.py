"""Takes unusable and distant tasks out of the networks' names and virtual IPs."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.model.network import NetworkPeer
from worker.network.state import KnownNetwork, Networks

Unusable = frozenset[tuple[str, str]]
"""The network's id and the task's id for each task that this node does not reach, or that is gone."""


def alternatives(network: KnownNetwork) -> Iterator[Sequence[NetworkPeer]]:
    """Yield each group of two or more tasks among which this node chooses for a new client.

    In the ingress network, the ports and routes decide which tasks serve. So all tasks of a service form a group.
    """
    groups: dict[tuple[str, bool], list[NetworkPeer]] = {}
    for peer in network.peers.values():
        if peer.service_id and (network.settings.ingress or peer.serving or peer.serves_old_clients):
            groups.setdefault((peer.service_id, peer.serves_old_clients), []).append(peer)
    return (group for group in groups.values() if len(group) > 1)


def tasks_on(networks: Networks, node_id: str) -> frozenset[str]:
    peers = (peer for network in networks.values() for peer in network.peers.values())
    return frozenset(peer.task_id for peer in peers if peer.node_id == node_id and peer.service_id)


def distant_tasks(networks: Networks, node_id: str) -> Unusable:
    """Return the tasks outside the node's zone, in the form of `Unusable`. There are none if it has no zone."""
    peers = [(network.id, peer) for network in networks.values() for peer in network.peers.values()]
    zone = next((peer.zone for _, peer in peers if peer.node_id == node_id and peer.zone), "")
    return frozenset((key, peer.task_id) for key, peer in peers if zone and peer.service_id and peer.zone != zone)


def avoiding(networks: Networks, unusable: Unusable) -> Networks:
    """Return the networks in which the tasks `unusable` do not serve, except for the last ones of a service."""
    found = dict(networks)
    for network_id in {network_id for network_id, _ in unusable} & networks.keys():
        network = networks[network_id]
        peers = dict(network.peers)
        for group in alternatives(network):
            avoided = [peer for peer in group if (network_id, peer.task_id) in unusable]
            if len(avoided) < len(group):
                peers |= {peer.task_id: replace(peer, serving=False, serves_old_clients=False) for peer in avoided}
        found[network_id] = replace(network, peers=peers)
    return found
