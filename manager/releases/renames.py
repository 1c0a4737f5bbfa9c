"""Hands the routes and published ports of a release's removed services over to the services that take them.

The new owner is passive until it is ready. Then the removed service is passive, until the release removes it.
"""

from collections.abc import Collection

from core.errors import InvalidArgument
from core.model import Release, Service, ServiceSpec
from manager.rules.handover import active_rivals_of, common_addresses, with_common_addresses
from manager.rules.release_contents import index_of
from manager.rules.releases import services_of, unpacked
from manager.state.store import Transaction, View


def takes_over(view: View, release: Release, spec: ServiceSpec, current: Service | None) -> bool:
    """Return whether `spec` gives a service a route or port of a service that the release removes last."""
    for leaving in _leaving_with(view, release, spec):
        known = common_addresses(leaving.spec, current.spec) if current else []
        if set(common_addresses(leaving.spec, spec)).difference(known):
            return True
    return False


def hand_over(tx: Transaction, release: Release, unready: Collection[str]) -> None:
    """Give the clients to all services that take over, unless one of them is among the names `unready`."""
    if not index_of(release).removed_last:
        return
    giver_ids: set[str] = set()
    takers = set()
    for spec in unpacked(release.specs).wanted.values():
        if givers := _leaving_with(tx, release, spec):
            giver_ids.update(giver.id for giver in givers)
            takers.add(spec.name)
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


def _leaving_with(view: View, release: Release, spec: ServiceSpec) -> list[Service]:
    """Return the services that the release removes last, and that have a route or port of `spec`."""
    leaving = index_of(release).removed_last
    return [other for other in with_common_addresses(view, spec) if other.spec.name in leaving] if leaving else []
