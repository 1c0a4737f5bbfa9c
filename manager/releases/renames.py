"""Hands the routes and published ports of a release's removed services over to the services that take them.

The new owner is passive until it is ready. Then the removed service is passive, until the release removes it.
"""

from collections.abc import Collection

from core.errors import InvalidArgument
from core.model import Release, Service, ServiceSpec
from core.settings.labels import STACK
from manager.rules.handover import active_rivals_of, common_addresses
from manager.rules.release_contents import index_of
from manager.rules.releases import services_of, unpacked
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
    giver_ids = set()
    takers = set()
    for leaving in _leaving(tx, release):
        names = {spec.name for spec in wanted if common_addresses(leaving.spec, spec)}
        if names:
            giver_ids.add(leaving.id)
            takers |= names
    if not takers.isdisjoint(unready):
        return
    for service in services_of(tx, release.stack).values():
        if service.spec.name in takers and service.is_passive:
            _take_over(tx, service, giver_ids)


def _take_over(tx: Transaction, service: Service, giver_ids: Collection[str]) -> None:
    """Give a passive service the clients, unless a service that stays has them, as after an interrupted rename."""
    rivals = active_rivals_of(tx, service)
    if any(rival.id not in giver_ids for rival in rivals):
        return
    for rival in rivals:
        tx.change(rival, is_passive=True)
    tx.change(service, is_passive=False)


def end_handovers(tx: Transaction, stack: str) -> None:
    """Make the passive services active whose routes and ports no other service has any more."""
    for service in services_of(tx, stack).values():
        if service.is_passive and not active_rivals_of(tx, service):
            tx.change(service, is_passive=False)


def check_handovers(view: View, service: Service) -> None:
    """Raise InvalidArgument if the service would stay passive. `view` has the state after the release."""
    for rival in active_rivals_of(view, service):
        addresses = ", ".join(common_addresses(service.spec, rival.spec))
        raise InvalidArgument(
            f"{rival.spec.name} has {addresses} too, and would keep the clients: deploy with --prune, or remove "
            f"{rival.spec.name} first"
        )


def _leaving(view: View, release: Release) -> list[Service]:
    services = filter(None, map(view.service_by_name, index_of(release).removed_last))
    return [service for service in services if service.spec.labels.get(STACK) == release.stack]
