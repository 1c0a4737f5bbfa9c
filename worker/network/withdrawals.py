"""Selects the connections that still use a service which a release is about to remove.

The service's virtual IP refuses new connections, except those of old clients. Open connections must end too, or the
release's watch would not see that a pool still needs the service.
"""

from collections.abc import Iterator, Sequence

from core.model.network import NetworkPeer, NetworkService
from worker.network.state import KnownNetwork


def withdrawn_pairs(network: KnownNetwork, local: Sequence[NetworkPeer]) -> Iterator[tuple[NetworkPeer, NetworkPeer]]:
    """Yield each client among the peers `local` with each container that it may no longer use."""
    for backend in network.peers.values():
        if not backend.serves_old_clients:
            continue
        service = network.services.get(backend.service_id)
        if service is None or _has_successor(network, service):
            continue
        for client in local:
            if client.task_id not in service.old_clients and client.service_id != service.service_id:
                yield client, backend


def _has_successor(network: KnownNetwork, service: NetworkService) -> bool:
    """Return whether one of the service's names leads to other containers, as in a switch, or a rename with an alias.

    The service's clients then only need to connect again, and a reset would fail a request of a good release.
    """
    names = {*service.names, *service.private_names}
    for other in network.services.values():
        if network.backends(other.service_id) and not names.isdisjoint((*other.names, *other.private_names)):
            return True
    return False
