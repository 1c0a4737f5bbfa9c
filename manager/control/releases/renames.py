"""Hands the routes and published ports of a release's removed services over to the services that take them.

The new owner is passive until it is ready. Then the removed service is passive, until the release removes it.
"""

from collections.abc import Collection

from core.model import Release, Service, ServiceSpec
from manager.queries.handover import common_addresses, rivals_of
from manager.queries.releases import services_of, unpacked
from manager.state.store import Transaction, View


def takes_over(view: View, release: Release, spec: ServiceSpec, current: Service | None) -> bool:
    """Return whether `spec` gives a service a route or port of a service that the release removes last."""
    for leaving in _leaving(view, release):
        known = common_addresses(leaving.spec, current.spec) if current else []
        if set(common_addresses(leaving.spec, spec)).difference(known):
            return True
    return False


def hand_over(tx: Transaction, release: Release, unready: Collection[str]) -> None:
    """Give the clients to all services that take over, unless one of them is among the names `unready`."""
    wanted = unpacked(release.specs).wanted.values()
    givers = []
    takers = set()
    for leaving in _leaving(tx, release):
        names = {spec.name for spec in wanted if common_addresses(leaving.spec, spec)}
        if names:
            givers.append(leaving)
            takers |= names
    if not takers.isdisjoint(unready):
        return
    for service in services_of(tx, release.stack).values():
        if service.spec.name in takers and service.is_passive:
            tx.change(service, is_passive=False)
    for service in givers:
        if not service.is_passive:
            tx.change(service, is_passive=True)


def end_handovers(tx: Transaction, stack: str) -> None:
    """Make the passive services active whose routes and ports no other service has any more."""
    for service in services_of(tx, stack).values():
        if service.is_passive and not rivals_of(tx, service):
            tx.change(service, is_passive=False)


def _leaving(view: View, release: Release) -> list[Service]:
    services = services_of(view, release.stack)
    return [services[item.name] for item in release.services if item.is_removed_last and item.name in services]
