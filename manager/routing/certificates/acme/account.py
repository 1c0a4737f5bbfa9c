"""Keeps the cluster's account at the authority, and runs the blocking requests in threads."""

import asyncio
import re
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import replace

from core.model.router_settings import AcmeAccount, AcmeSettings
from core.settings.acme import directory_of, has_consent
from identity.keys import key_pem, new_key
from manager.routing.certificates.acme.failure import Cause, Failure
from manager.routing.certificates.acme.libraries import load_libraries
from manager.routing.settings import change_router, router_of
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction, View
lazy from manager.routing.certificates.acme.authority import Authority

_MAX_REQUESTS = 8


class Account:
    """The account for one version of the settings. Its calls raise Failure after the settings have changed."""

    def __init__(self, store: Store, replicator: Replicator, settings: AcmeSettings) -> None:
        assert has_consent(settings)
        self.settings = settings
        self._store = store
        self._replicator = replicator
        self._requests = asyncio.Semaphore(_MAX_REQUESTS)
        self._registering = asyncio.Lock()
        self._failure: Failure | None = None
        """Why the latest registration has failed."""

    async def connect(self) -> Authority:
        """Return a new connection. Register the account or its new address first, if necessary."""
        earlier = self._failure
        async with self._registering:
            if self._failure is not None and self._failure is not earlier:
                raise self._failure  # callers that waited together share one attempt
            account = self._stored()
            if account is None or not account.url or account.email != self.settings.email:
                try:
                    account = await self._register(account)
                except Failure as failure:
                    self._failure = failure
                    raise
        return await self._open(account)

    async def call[T](self, request: Callable[[], T]) -> T:
        """Return the result of one blocking call of an Authority. A cancelled caller makes no further call."""
        async with self._requests:
            self._check_current(self._store)
            try:
                return await _in_thread(request)
            except Failure as failure:
                if failure.code == "accountDoesNotExist" and (account := self._stored()):
                    await self._store_account(replace(account, url=""))
                    raise Failure(Cause.UNAVAILABLE, f"{failure.message}. It will be registered again") from None
                raise

    def _stored(self) -> AcmeAccount | None:
        account = router_of(self._store).acme_account
        return account if account and account.directory == directory_of(self.settings) else None

    async def _register(self, account: AcmeAccount | None) -> AcmeAccount:
        settings, eab_key = self.settings, self._eab_key()
        account = account or AcmeAccount(directory_of(settings), key_pem(new_key()))
        authority = await self._open(account)
        if not account.thumbprint:
            # With the stored key, a new leader finds the same account.
            account = replace(account, thumbprint=authority.thumbprint)
            await self._store_account(account)
        url, terms = await self.call(lambda: authority.register(settings.email, settings.eab_key_id, eab_key))
        account = replace(account, url=url, email=settings.email, terms_url=terms)
        await self._store_account(account)
        return account

    def _eab_key(self) -> str:
        if not (name := self.settings.eab_secret):
            return ""
        secret = self._store.secret_by_name(name)
        key = secret.spec.data.strip().decode(errors="replace") if secret else ""
        if not re.fullmatch(r"[\w-]{2,}={0,2}", key, re.ASCII) or len(key.rstrip("=")) % 4 == 1:
            raise Failure(Cause.CHECK, f"the secret {name} must have the HMAC key from the authority, in base64url")
        return key

    async def _open(self, account: AcmeAccount) -> Authority:
        await load_libraries()
        return Authority(account.directory, self.settings.ca, account.key, account.url)

    async def _store_account(self, account: AcmeAccount) -> None:
        def write(tx: Transaction) -> None:
            self._check_current(tx)
            change_router(tx, acme_account=account)

        await self._replicator.update(write)

    def _check_current(self, view: View) -> None:
        if router_of(view).spec.acme != self.settings:
            raise Failure(Cause.WAITING, "the ACME settings have changed, so the attempt starts again")


async def _in_thread[T](request: Callable[[], T]) -> T:
    """Run `request` in a daemon thread. In a pool, a hanging authority would delay other work and the daemon's exit."""
    result: Future[T] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(request())
            except Exception as error:
                result.set_exception(error)

    threading.Thread(target=run, name="acme", daemon=True).start()
    return await asyncio.wrap_future(result)
