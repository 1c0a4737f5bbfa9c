"""The leader's loop that issues and renews certificates. All its state is stored, so a new leader continues."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from core.clock import SECOND, Clock
from core.errors import PyswarmError
from core.logs import logger
from core.model import AcmeSettings, Certificate
from core.model.certificates import INTERNAL
from identity.root import EARLIEST_TIME
from manager.routing.certificates.issuer import Issued, IssueError, Issuer
from manager.routing.certificates.pem import show_time, with_chain
from manager.routing.settings import router_of
from manager.state.replicator import Replicator
from manager.state.store import Commit, Store, Transaction
from manager.state.worklist import Timers

_LONGEST_SLEEP = 10.0
"""Seconds. The system's clock may jump, and does not stop while the machine is suspended."""
_PAUSE = 1.0
"""Seconds between two attempts for one name if the first has stored nothing."""
_FIRST_BACKOFF = 60 * SECOND
_MAX_DOUBLINGS = 8
_LONGEST_DELAY = 8 * 24 * 3600 * SECOND
"""No failure delays the next attempt for so long."""

log = logger("manager.certificates")


class IssuingLoop:
    """`issuers` has an entry for each value of `CertificateSpec.issuer` that needs no user."""

    def __init__(self, store: Store, replicator: Replicator, clock: Clock, issuers: Mapping[str, Issuer]) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._issuers = issuers
        self._slots = {name: asyncio.Semaphore(issuer.concurrency) for name, issuer in issuers.items()}
        self._timers: Timers[str] = Timers()
        self._running: set[str] = set()
        self._retries: dict[str, int] = {}
        """The times of the next attempts after repeated checks with the same result, which are not stored."""
        self._wake = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled. Call this once, and only on the leader."""
        unwatch = self._store.watch(self._take)
        try:
            self._take(Commit(0, restored=True))
            now = self._clock.now()
            async with asyncio.TaskGroup() as group:
                while True:
                    before, now = now, self._clock.now()
                    if now < before:  # the clock was set back
                        self._take(Commit(0, restored=True))
                    self._wake.clear()
                    for certificate_id in self._timers.take_due(now):
                        if certificate_id not in self._running:
                            self._running.add(certificate_id)
                            group.create_task(self._attempt(certificate_id))
                    await self._sleep()
        finally:
            unwatch()

    async def _sleep(self) -> None:
        due = self._timers.next
        seconds = None if due is None else min(_LONGEST_SLEEP, (due - self._clock.now()) / SECOND)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wake.wait()

    def _take(self, commit: Commit) -> None:
        changed = self._store.all(Certificate) if commit.restored else (event.object for event in commit.events)
        for item in changed:
            if isinstance(item, Certificate):
                self._retries.pop(item.id, None)
                self._schedule(item.id)

    def _due_at(self, certificate: Certificate | None) -> int | None:
        if certificate is None or not certificate.is_used or certificate.spec.issuer not in self._issuers:
            return None
        return max(next_issue(certificate, self._clock.now()), self._retries.get(certificate.id, 0))

    def _schedule(self, certificate_id: str) -> None:
        due = self._due_at(self._store.get(Certificate, certificate_id))
        if due is None:
            self._timers.clear(certificate_id)
        else:
            self._timers.set(certificate_id, due)
            self._wake.set()

    def _if_due(self, certificate_id: str) -> Certificate | None:
        certificate = self._store.get(Certificate, certificate_id)
        due = self._due_at(certificate)
        return certificate if due is not None and due <= self._clock.now() else None

    async def _attempt(self, certificate_id: str) -> None:
        if waiting := self._if_due(certificate_id):
            async with self._slots[waiting.spec.issuer]:
                if certificate := self._if_due(certificate_id):
                    try:
                        await self._issue(certificate)
                    except PyswarmError as error:
                        log.warning("a certificate was not stored", host=certificate.spec.name, reason=error.message)
        if self._if_due(certificate_id):
            await asyncio.sleep(_PAUSE)
        self._running.discard(certificate_id)
        self._schedule(certificate_id)

    async def _issue(self, certificate: Certificate) -> None:
        """Make one attempt, and store its outcome. Raise the errors of `Replicator.update`."""
        name, settings = certificate.spec.name, router_of(self._store).spec.acme
        try:
            issued = await self._issuers[certificate.spec.issuer].issue(certificate)
            renewed = issued and _with_issued(certificate, issued)
        except IssueError as error:
            failure = error
        except PyswarmError:
            raise
        except Exception as error:
            log.exception("issuing a certificate failed unexpectedly", host=name)
            retry_at = self._clock.now() + (_FIRST_BACKOFF << min(certificate.failures, _MAX_DOUBLINGS))
            failure = IssueError(f"unexpected {type(error).__name__}: see the log of the leader", retry_at)
        else:
            if renewed:
                await self._replicator.update(lambda tx: _store_success(tx, renewed))
                log.info("a certificate was issued", host=name, expires=show_time(renewed.not_after))
            return
        stored = self._store.get(Certificate, certificate.id)
        if stored is not None and stored.error == failure.message and not failure.counts:
            self._retries[certificate.id] = failure.retry_at
            return
        if failure.message != certificate.error:
            log.warning("a certificate was not issued", host=name, reason=failure.message)
        await self._replicator.update(lambda tx: _store_failure(tx, certificate.id, failure, settings))


def next_issue(certificate: Certificate, now: int) -> int:
    """Return when to issue or renew the certificate. Ignore stored times that come from a clock that was ahead."""
    renew_at = certificate.renew_at
    if certificate.spec.issuer == INTERNAL and EARLIEST_TIME < now < certificate.not_before:
        renew_at = 0
    elif now < certificate.not_after < renew_at:
        renew_at = certificate.not_after - (certificate.not_after - certificate.not_before) // 3
    is_delay_possible = certificate.next_attempt - now < _LONGEST_DELAY
    return max(renew_at, certificate.next_attempt) if is_delay_possible else renew_at


def _with_issued(certificate: Certificate, issued: Issued) -> Certificate:
    made = with_chain(certificate, issued.chain, issued.key)
    return replace(made, renew_at=issued.renew_at, directory=issued.directory)


def _store_success(tx: Transaction, renewed: Certificate) -> None:
    if stored := tx.get(Certificate, renewed.id):
        tx.update(replace(renewed, meta=stored.meta, is_used=stored.is_used))


def _store_failure(tx: Transaction, certificate_id: str, failure: IssueError, settings: AcmeSettings) -> None:
    """Store a failure, unless a user has changed the `settings` of the attempt, which may have removed its cause."""
    stored = tx.get(Certificate, certificate_id)
    if stored is not None and router_of(tx).spec.acme == settings:
        tx.change(
            stored,
            error=failure.message,
            is_blocked=failure.is_blocked,
            failures=stored.failures + failure.counts,
            next_attempt=failure.retry_at,
        )
