"""Keeps a Certificate object for each name that routes or the gateway need, and copies own ones from their secrets."""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import MILLISECOND, SECOND
from core.errors import InvalidArgument
from core.ids import IdSource
from core.model import Certificate, CertificateSpec, Gateway, Router, Secret, Service
from core.model.certificates import ACME, INTERNAL, OWN, ROOT
from core.settings.acme import directory_of
from core.settings.routes import SECRET, is_internal
from core.settings.service import settings_of
from manager.routing.certificates.choice import name_for
from manager.routing.certificates.own import Mismatch
from manager.routing.certificates.pem import with_chain
from manager.routing.certificates.secret_checks import bundle_of
from manager.routing.settings import router_of
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Timers, Worklist

ROOT_SPEC = CertificateSpec(ROOT, issuer=INTERNAL)
_TURN_BUDGET = 200_000
"""Limits the bytes that one turn of the controllers reads and writes, so that they fit into a Raft log entry."""
_LEAST_COST = 2_000
_ATTEMPTS_KEPT = 24 * 3600 * SECOND


def names_needed_by(service: Service) -> set[str]:
    """Return the names of the Certificate objects for a service's routes."""
    return {name_for(host, route.tls) for route in settings_of(service.spec).routes for host in route.hosts} - {""}


def issuer_of(name: str) -> str:
    if name.startswith(SECRET):
        return OWN
    return INTERNAL if is_internal(name) else ACME


class CertificateKeeper:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._users: dict[str, set[str]] = {}
        """For each needed name, the ids of the services that need it."""
        self._names: Worklist[str] = Worklist()
        self._retried: set[str] = set()
        """The names whose failures no longer count, because the settings of the authority have changed."""
        self._expiries: Timers[str] = Timers()
        self._paused_until = 0

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._change_needs(service.id, set(), names_needed_by(service))
        for gateway in tx.all(Gateway):
            self._change_needs(gateway.id, set(), {gateway.spec.host})
        self._check_all(tx)
        return self.step(tx, (), now)

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        self._names.extend(self._expiries.take_due(now))
        budget = 0 if now < self._paused_until <= now + MILLISECOND else _TURN_BUDGET
        while self._names and budget > 0:
            name = self._names.pop()
            self._keep(tx, name, now)
            kept = tx.named(Certificate, name)
            budget -= _LEAST_COST + (len(kept.chain) + len(kept.key) if kept else 0)
            if budget <= 0:
                self._paused_until = now + MILLISECOND
        return self._paused_until if self._names else self._expiries.next

    def _observe(self, view: View, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            self._observe_service(event, item)
        elif isinstance(item, Gateway):
            before = {event.old.spec.host} if isinstance(event.old, Gateway) else set()
            after = set() if event.kind is EventKind.DELETE else {item.spec.host}
            self._change_needs(item.id, before, after)
        elif isinstance(item, Certificate):
            self._names.add(item.spec.name)
            if item.spec.name == ROOT:
                self._check_all(view)
        elif isinstance(item, Secret) and event.kind is not EventKind.DELETE:
            name = item.spec.name.lower()
            self._names.extend(each for each in self._users if each.startswith(SECRET) and name in each)
        elif isinstance(item, Router):
            self._observe_router(view, event, item)

    def _observe_service(self, event: Event, service: Service) -> None:
        old = event.old
        if event.kind is EventKind.DELETE:
            self._change_needs(service.id, names_needed_by(service), set())
        elif not isinstance(old, Service):
            self._change_needs(service.id, set(), names_needed_by(service))
        elif old.spec.labels != service.spec.labels:
            self._change_needs(service.id, names_needed_by(old), names_needed_by(service))

    def _observe_router(self, view: View, event: Event, router: Router) -> None:
        old = event.old if isinstance(event.old, Router) else Router()
        if old.spec.acme != router.spec.acme:
            self._retried = {each.spec.name for each in view.all(Certificate) if each.spec.issuer == ACME}
        if old.spec != router.spec:
            self._check_all(view)

    def _change_needs(self, service_id: str, before: set[str], after: set[str]) -> None:
        for name in before - after:
            self._users.setdefault(name, set()).discard(service_id)
            if not self._users[name]:
                del self._users[name]
        for name in sorted(after - before):
            self._users.setdefault(name, set()).add(service_id)
        self._names.extend(sorted(before ^ after))

    def _check_all(self, view: View) -> None:
        self._names.extend(self._users)
        self._names.extend(certificate.spec.name for certificate in view.all(Certificate))

    def _keep(self, tx: Transaction, name: str, now: int) -> None:
        self._expiries.clear(name)
        is_retried = name in self._retried
        self._retried.discard(name)
        if name == ROOT:
            return
        stored = tx.named(Certificate, name)
        is_used = name in self._users and (
            router_of(tx).spec.tls or any(gateway.spec.host == name for gateway in tx.all(Gateway))
        )
        if stored is None:
            if is_used and (issuer_of(name) != INTERNAL or self._keep_root(tx)):
                spec = CertificateSpec(name, issuer=issuer_of(name))
                tx.create(_refreshed(tx, Certificate(self._ids(), spec=spec, is_used=True)))
            return
        wanted = replace(stored, is_used=is_used)
        if is_retried:
            wanted = replace(wanted, error="", is_blocked=False, failures=0, next_attempt=0)
        if is_used:
            wanted = _refreshed(tx, wanted)
        elif (end := _kept_until(stored, now)) > now:
            self._expiries.set(name, end)
        else:
            tx.delete(Certificate, stored.id)
            return
        if wanted != stored:
            tx.update(wanted)

    def _keep_root(self, tx: Transaction) -> bool:
        """Create the internal authority's object if it is missing. Return whether its root has been issued."""
        root = tx.named(Certificate, ROOT)
        if root is None:
            tx.create(Certificate(self._ids(), spec=ROOT_SPEC, is_used=True))
        return root is not None and bool(root.chain)


def _kept_until(certificate: Certificate, now: int) -> int:
    """Return when an unused certificate is deleted. A route that returns must not run into an authority's limits."""
    if certificate.spec.issuer != ACME:
        return 0
    has_attempts = certificate.order is not None or certificate.failures > 0
    forgotten_at = (certificate.meta.updated_at or now) + _ATTEMPTS_KEPT if has_attempts else 0
    return max(certificate.not_after, certificate.next_attempt if has_attempts else 0, forgotten_at)


def _refreshed(view: View, certificate: Certificate) -> Certificate:
    """Return a used certificate as the cluster's state demands it.

    It is renewed at once if it is from another ACME authority. An own certificate gets the content of its secrets, or
    keeps its earlier content if that is invalid.
    """
    if certificate.directory not in ("", directory_of(router_of(view).spec.acme)):
        return replace(certificate, renew_at=0)
    if certificate.spec.issuer != OWN:
        return certificate
    try:
        return with_chain(certificate, *bundle_of(view, certificate.spec.name))
    except InvalidArgument as error:
        is_half = isinstance(error, Mismatch) and certificate.chain
        note = ". The earlier certificate is served until both secrets are updated" if is_half else ""
        return replace(certificate, error=error.message + note, is_blocked=True)
