"""Decides when certificates are renewed: in the authority's window (ARI, RFC 9773), or else by their lifetime."""

import asyncio
from collections.abc import Callable
from functools import partial

from core.clock import SECOND, Clock
from core.errors import PyswarmError
from core.logs import logger
from core.model import Certificate
from core.settings.acme import directory_of
from manager.routing.certificates.acme.account import Account
from manager.routing.certificates.acme.failure import Failure
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction

_HOUR = 3600 * SECOND
_SHORT_LIFETIME = 240 * _HOUR
_INTERVAL = 600.0
"""Seconds between two searches for certificates to ask about. This also limits renewals that the authority requests."""

log = logger("manager.acme")


def default_renewal(not_before: int, not_after: int, now: int) -> int:
    """Return the time after two thirds of the lifetime, or after half of a lifetime below ten days.

    The time is in the future even if the authority's clock is behind, so that renewals cannot run in a loop.
    """
    lifetime = not_after - not_before
    planned = not_before + (lifetime // 2 if lifetime < _SHORT_LIFETIME else lifetime * 2 // 3)
    return planned if planned > now else now + max(SECOND, (not_after - now) // 2 if not_after > now else _HOUR)


class RenewalTimes:
    """Asks the authority about one certificate at a time. `account` returns None without the user's consent."""

    def __init__(
        self, store: Store, replicator: Replicator, clock: Clock, account: Callable[[], Account | None]
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._account = account
        self._next_checks: dict[bytes, int] = {}
        """For each chain."""

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL)
            await self.check_all()

    async def check_all(self) -> None:
        certificates = [item for item in self._store.all(Certificate) if item.is_used and item.directory]
        self._next_checks = {item.chain: self._next_checks.get(item.chain, 0) for item in certificates}
        for certificate in certificates:
            account, now = self._account(), self._clock.now()
            is_current = account is not None and certificate.directory == directory_of(account.settings)
            if account and is_current and self._next_checks[certificate.chain] <= now < certificate.renew_at:
                self._next_checks[certificate.chain] = now + await self._check(account, certificate)

    async def _check(self, account: Account, certificate: Certificate) -> int:
        """Store the time that the authority suggests. Return the nanoseconds until the next check."""
        try:
            authority = await account.connect()
            renew_at, again = await account.call(partial(authority.renewal_time, certificate.chain))
            if renew_at:
                await self._replicator.update(partial(_move_renewal, certificate, renew_at))
        except (Failure, PyswarmError) as error:
            log.warning("no renewal information; keeping the time", name=certificate.spec.name, reason=error.message)
            return 6 * _HOUR
        return min(int(again * SECOND), 24 * _HOUR)


def _move_renewal(certificate: Certificate, renew_at: int, tx: Transaction) -> None:
    stored = tx.get(Certificate, certificate.id)
    if stored is not None and (stored.chain, stored.renew_at) == (certificate.chain, certificate.renew_at):
        latest = stored.not_after - (stored.not_after - stored.not_before) // 10
        tx.change(stored, renew_at=max(1, min(renew_at, latest)))
