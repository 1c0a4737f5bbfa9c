"""Takes a certificate through its order. The order is stored, so a new leader continues at the same step."""

import asyncio
import random
import time
from collections.abc import Callable, Collection
from contextlib import nullcontext, suppress
from functools import partial
from typing import NamedTuple

from core.clock import SECOND, Clock
from core.faults import keep_running
from core.logs import logger
from core.model import Certificate, Service
from core.model.certificates import PendingOrder
from core.model.router_settings import AcmeSettings
from core.settings.acme import directory_of, has_consent, missing_setting, uses_dns_challenge
from identity.keys import key_pem, load_key, new_key
from manager.routing.certificates.acme.account import Account
from manager.routing.certificates.acme.dns_check import check_addresses, find_addresses, wait_for_record
from manager.routing.certificates.acme.dns_jobs import DnsJobs, Services, record_of
from manager.routing.certificates.acme.failure import Cause, Failure, NotFoundYet, delay_after
from manager.routing.certificates.acme.renewal import RenewalTimes, default_renewal
from manager.routing.certificates.issuer import Issued, IssueError
from manager.routing.certificates.pem import leaf_of, names_of, validity_of
from manager.routing.settings import router_of
from manager.state.replicator import Replicator
from manager.state.store import Commit, Store, Transaction
lazy from manager.routing.certificates.acme.authority import Authority

_ROUTER_TIMEOUT = 20.0
_ORDER_TIMEOUT = 120.0
"""Seconds for which one attempt polls the authority."""
_FIRST_POLL = 0.1
_LONGEST_POLL = 5.0
_LONG_DELAY = 60 * SECOND
"""No deployment should wait for an attempt that is further away."""

log = logger("manager.acme")


class _Refusal(NamedTuple):
    """The authority's latest refusal of a renewal whose check had failed too, and the end (ns) of its backoff."""

    message: str = ""
    until: int = 0
    repeats: int = 0


class AcmeIssuer:
    """Implements `manager.routing.certificates.issuer.Issuer`.

    `pending_routes` returns the ids of the services whose routes the routers have not confirmed. `port` is the one to
    which the authority sends its HTTP requests.
    """

    concurrency = 64

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        services: Services,
        pending_routes: Callable[[], Collection[str]],
        port: int = 80,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._jobs = DnsJobs(store, replicator, services)
        self._pending_routes = pending_routes
        self._port = port
        self._account: Account | None = None
        self._failed_checks: dict[str, int] = {}
        self._refusals: dict[str, _Refusal] = {}

    async def run(self) -> None:
        """Clean up DNS jobs and follow the authority's renewal times, until cancelled. Only for the leader."""
        async with asyncio.TaskGroup() as group:
            group.create_task(keep_running("the clean-up of DNS jobs", self._jobs.run))
            renewals = RenewalTimes(self._store, self._replicator, self._clock, self.account)
            group.create_task(keep_running("the check of renewal times", renewals.run))

    async def issue(self, certificate: Certificate) -> Issued:
        checks = self._failed_checks.pop(certificate.id, 0)
        try:
            return await self._until_settings_change(certificate)
        except Failure as failure:
            cause = failure.cause
            if cause is Cause.CHECK:
                self._failed_checks[certificate.id] = checks + 1
            if cause in (Cause.REFUSED, Cause.SETTING):
                await self._store_order(certificate, None)
            delay = delay_after(failure, certificate.failures if cause.counts else checks, random.random())
            is_blocked = cause.needs_user or delay > _LONG_DELAY
            raise IssueError(failure.message, self._clock.now() + delay, is_blocked, cause.counts) from None

    async def _until_settings_change(self, certificate: Certificate) -> Issued:
        """Make an attempt. New settings end it at once, so that a hanging job or authority cannot delay their use."""
        settings = router_of(self._store).spec.acme

        def take(commit: Commit) -> None:
            if timeout.when() is None and router_of(self._store).spec.acme != settings:
                timeout.reschedule(0)

        try:
            async with asyncio.timeout(None) as timeout:
                unwatch = self._store.watch(take)
                try:
                    return await self._issue(certificate)
                finally:
                    unwatch()
        except TimeoutError:
            if uses_dns_challenge(settings, certificate.spec.name):
                await self._store_order(certificate, None)  # this also ends the job with the former settings
            raise Failure(Cause.WAITING, "the ACME settings have changed, so the attempt starts again") from None

    def account(self) -> Account | None:
        """Return None without the user's consent."""
        settings = router_of(self._store).spec.acme
        if self._account is None or self._account.settings != settings:
            self._account = Account(self._store, self._replicator, settings) if has_consent(settings) else None
        return self._account

    async def _issue(self, certificate: Certificate) -> Issued:
        """Order the certificate. A failed check stops a renewal only during the backoff after the authority's refusal.

        The checks can be wrong, because the leader sees DNS and the nodes from inside the network.
        """
        try:
            return await self._order(certificate, with_checks=True)
        except Failure as failure:
            by_dns = uses_dns_challenge(router_of(self._store).spec.acme, certificate.spec.name)
            if not certificate.chain or by_dns or failure.cause not in (Cause.CHECK, Cause.WAITING):
                raise
            check = failure
        refusal = self._refusals.get(certificate.id, _Refusal())
        if refusal.until <= self._clock.now() or not certificate.error:  # `cert renew` clears the error
            log.info("renewing in spite of a failed check", name=certificate.spec.name, check=check.message)
            try:
                return await self._order(certificate, with_checks=False)
            except Failure as refused:
                if refused.cause is not Cause.REFUSED:
                    raise
                await self._store_order(certificate, None)
                until = self._clock.now() + delay_after(refused, refusal.repeats, random.random())
                refusal = self._refusals[certificate.id] = _Refusal(refused.message, until, refusal.repeats + 1)
        raise Failure(check.cause, f"{check.message}. Without this check, {refusal.message}")

    async def _order(self, certificate: Certificate, with_checks: bool) -> Issued:
        """Continue the certificate's stored order, or place a new one, and return the result."""
        name = certificate.spec.name
        settings = router_of(self._store).spec.acme
        missing = missing_setting(settings, name)
        account = None if missing else self.account()
        if account is None:
            raise Failure(Cause.SETTING, missing)
        directory = directory_of(settings)
        order = certificate.order
        if order is not None and order.directory != directory:
            order = None
        if order is None and with_checks:
            authority = await self._prepare(account, name)
            with_checks = False  # they have just passed
        else:
            authority = await account.connect()
        if order is None:
            order = await self._place_order(account, authority, certificate, directory)
        chain = await self._complete(account, authority, certificate, order, with_checks)
        _check_chain(chain, name, order.key)
        self._refusals.pop(certificate.id, None)
        renew_at = default_renewal(*validity_of(chain), self._clock.now())
        return Issued(chain, order.key, renew_at, order.directory)

    async def _place_order(
        self, account: Account, authority: Authority, certificate: Certificate, directory: str
    ) -> PendingOrder:
        name = certificate.spec.name
        replaced = certificate.chain if certificate.directory == directory else b""
        url = await account.call(partial(authority.new_order, name, replaced))
        order = PendingOrder(url, key_pem(new_key()), directory)
        await self._store_order(certificate, order)
        log.info("ordered a certificate", name=name, order=url)
        return order

    async def _prepare(self, account: Account, name: str) -> Authority:
        """Return a connection to the authority once a validation can succeed. Raise Failure otherwise."""
        settings = account.settings
        if uses_dns_challenge(settings, name):
            await self._jobs.wait_for_clean_up(name)
            self._jobs.check_ready(settings, name)
            return await account.connect()
        addresses = [] if settings.skip_dns_check else await find_addresses(settings, name)
        authority = await account.connect()
        await self._wait_for_routers(name)
        nodes = {node.status.addr for node in self._store.nodes()}
        await check_addresses(settings, name, addresses, self._port, authority.thumbprint, nodes)
        return authority

    async def _wait_for_routers(self, name: str) -> None:
        end = time.monotonic() + _ROUTER_TIMEOUT
        while any(service.id in self._pending_routes() for service in self._store.find(Service, "host", name)):
            if time.monotonic() > end:
                advice = "see `pyswarm service explain pyswarm-router`"
                raise Failure(Cause.WAITING, f"the order waits for the routers: {advice}")
            await asyncio.sleep(_FIRST_POLL)

    async def _complete(
        self, account: Account, authority: Authority, certificate: Certificate, order: PendingOrder, with_checks: bool
    ) -> bytes:
        """Take the steps that the order's state asks for, and return the chain."""
        name = certificate.spec.name
        by_dns = uses_dns_challenge(account.settings, name)
        pause, waited, is_started = _FIRST_POLL, 0.0, False
        while True:
            missing = None
            try:
                state = await account.call(partial(authority.read_order, order.url))
                if state.status == "valid":
                    return await account.call(partial(authority.download, state.url))
                if state.status == "ready":
                    await account.call(partial(authority.finalize, state.url, name, order.key))
                    pause = _FIRST_POLL
                elif state.status == "pending" and not is_started:
                    challenge = await account.call(partial(authority.read_challenge, state.url, by_dns))
                    if not challenge.is_started:
                        if by_dns:
                            await self._publish(account.settings, certificate, order, challenge.value)
                        elif with_checks:
                            await self._prepare(account, name)
                        await account.call(partial(authority.start_validation, challenge.url))
                    is_started = True
            except NotFoundYet as failure:
                missing = failure
            wait = max(pause, authority.retry_after)
            if (waited := waited + wait) > _ORDER_TIMEOUT:
                if missing:
                    await self._store_order(certificate, None)  # it has expired, or the authority has lost it
                    raise missing
                raise Failure(Cause.UNAVAILABLE, f"the authority has not finished the order yet ({state.status})", wait)
            await asyncio.sleep(wait)
            pause = min(1.5 * pause, _LONGEST_POLL)

    async def _publish(self, settings: AcmeSettings, certificate: Certificate, order: PendingOrder, value: str) -> None:
        await self._jobs.present(settings, certificate.spec.name, order.url, value)
        if not settings.skip_dns_check:
            # The authority may see a record that the leader cannot see, so a renewal continues after the wait.
            with suppress(Failure) if certificate.chain else nullcontext():
                await wait_for_record(settings, record_of(certificate.spec.name), value)

    async def _store_order(self, certificate: Certificate, order: PendingOrder | None) -> None:
        def write(tx: Transaction) -> None:
            stored = tx.get(Certificate, certificate.id)
            if stored is not None and stored.order != order:
                # With a new order, the user has solved the earlier problem.
                solved = {"error": "", "is_blocked": False} if order and stored.is_blocked else {}
                tx.change(stored, order=order, **solved)

        await self._replicator.update(write)


def _check_chain(chain: bytes, name: str, key: bytes) -> None:
    with suppress(ValueError):
        if name in names_of(chain) and leaf_of(chain).public_key() == load_key(key).public_key():
            return
    raise Failure(Cause.REFUSED, f"the authority has sent no certificate for {name} and its key: ask its operator")
