"""Decides which routes the routers serve if services claim the same host name or the same route.

The control API refuses such claims. But stored labels can be unchecked, and an automatic rollback restores a spec
without checks.
"""

from bisect import insort
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from core.model import Service
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import OFF
from core.settings.service import settings_of


class _Claim(NamedTuple):
    """Sorts by the age of the service, with passive services last."""

    is_passive: bool
    created_at: int
    service_id: str
    owner: str
    """The service's stack, or its id if it has none."""
    tls: str


class RouteClaims:
    """The oldest service gets a route, and its stack gets the host name."""

    def __init__(self) -> None:
        self._services: dict[str, dict[Route, _Claim]] = {}
        self._claims: dict[str, list[_Claim]] = {}
        """The sorted claims on each host name and each route key. Only keys contain a slash."""

    def put(self, service: Service, is_deleted: bool) -> tuple[set[str], set[str]]:
        """Replace the service's claims. Return the services whose served routes may differ, and the changed hosts."""
        old = self._services.pop(service.id, {})
        new = {} if is_deleted else dict(_claims_of(service))
        if new:
            self._services[service.id] = new
        removed, added = old.items() - new.items(), new.items() - old.items()
        owners = {host: self._owner(host) for route, _ in removed | added for host in route.hosts}
        for route, claim in removed:
            for name in (route.key, *route.hosts):
                self._claims[name].remove(claim)
                if not self._claims[name]:
                    del self._claims[name]
        for route, claim in added:
            for name in (route.key, *route.hosts):
                insort(self._claims.setdefault(name, []), claim)
        contested = [route.key for route, _ in removed | added]
        contested += [host for host, owner in owners.items() if owner != self._owner(host)]
        return self.services_of(contested) | ({service.id} if owners else set()), set(owners)

    def served(self, service_id: str) -> tuple[Route, ...]:
        return tuple(route for route, server_id in self._owned(service_id) if server_id == service_id)

    def served_by_others(self, service_id: str) -> tuple[Route, ...]:
        """Return the service's routes for whose keys another service of its stack gets the requests."""
        return tuple(route for route, server_id in self._owned(service_id) if server_id != service_id)

    def tls_of(self, host: str) -> str:
        """Return the `tls` value with which the owner's routes serve the host."""
        owner = self._owner(host)
        return next((item.tls for item in self._claims.get(host, ()) if item.owner == owner and item.tls != OFF), OFF)

    def services_of(self, names: Iterable[str]) -> set[str]:
        """Return the ids of the services that claim one of these host names or route keys."""
        return {claim.service_id for name in names for claim in self._claims.get(name, ())}

    def _owned(self, service_id: str) -> Iterable[tuple[Route, str]]:
        """Return the service's routes whose host names its stack has, each with the id of the service that gets it."""
        found: dict[str, tuple[Route, str]] = {}
        for route, claim in self._services.get(service_id, {}).items():
            if all(self._owner(host) == claim.owner for host in route.hosts):
                first = next(other for other in self._claims[route.key] if other.owner == claim.owner)
                found.setdefault(route.key, (route, first.service_id))
        return found.values()

    def _owner(self, host: str) -> str:
        return self._claims[host][0].owner if host in self._claims else ""


def _claims_of(service: Service) -> Iterator[tuple[Route, _Claim]]:
    owner = service.spec.labels.get(STACK) or service.id
    for route in settings_of(service.spec).routes:
        yield route, _Claim(service.is_passive, service.meta.created_at, service.id, owner, route.tls)
