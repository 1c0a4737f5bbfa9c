"""Renews a node's certificate while the node runs."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from random import Random

from core.backoff import Backoff
from core.clock import SECOND, Clock
from core.errors import LEAVE_DELETES, PyswarmError, Unavailable
from core.logs import logger
from core.model import Role
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import PemBundle
from identity.root import BACKDATE
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import NodeCAStub
from pyswarm.daemon.manager_calls import call_any_manager

log = logger("node.renewal")

Ask = Callable[[bytes], Awaitable[pb.IssueCertificateResponse]]

Save = Callable[[PemBundle], None]


@dataclass(frozen=True, slots=True)
class Wanted:
    """The certificate that the cluster requires this node to have."""

    role: Role
    issuer: str = ""
    """The fingerprint of the root that must have issued the certificate; if empty, any trusted root."""
    root: bytes = field(default=b"", repr=False)
    """The roots to trust (PEM); if empty, the node keeps its present roots."""


_RECHECK = 60.0
"""The maximum number of seconds until the clock is read again. The clock may jump while the machine sleeps."""
_ASK_SECONDS = 10.0


def renewal_time(not_before: int, expires_at: int, rng: Random) -> int:
    """Return the time (ns) at which to renew a certificate: after a random 50 to 80 % of its lifetime.

    Nodes that joined at the same time must not all renew at the same time.
    """
    issued_at = min(not_before + BACKDATE, expires_at)
    return issued_at + int((expires_at - issued_at) * rng.uniform(0.5, 0.8))


async def ask_managers(credentials: Credentials, managers: Iterable[str], csr: bytes) -> pb.IssueCertificateResponse:
    """Ask one manager (host:port) after another for a certificate, until a request succeeds. Raises the last error."""
    request = pb.RenewCertificateRequest(csr=csr)
    return await call_any_manager(
        credentials, managers, lambda channel: NodeCAStub(channel).RenewCertificate(request, timeout=_ASK_SECONDS)
    )


class Renewer:
    """Renews `credentials` before they expire, and when the cluster requires another role or root.

    `ask` may raise PyswarmError. `save` blocks, and may raise OSError. `clock` is the wall clock.
    """

    def __init__(self, credentials: Credentials, save: Save, ask: Ask, clock: Clock, rng: Random) -> None:
        self._credentials = credentials
        self._save_bundle = save
        self._ask = ask
        self._clock = clock
        self._rng = rng
        self._backoff = Backoff(rng, first=1.0, limit=60.0)
        self._wanted = Wanted(credentials.identity.role)
        self._check_requested = asyncio.Event()
        self._due = 0
        self._unsaved: PemBundle | None = None
        self.problem = ""
        """The reason why the certificate cannot be renewed, or an empty string."""

    def set_wanted(self, wanted: Wanted) -> None:
        """If the present certificate differs from `wanted`, renew it at once."""
        self._wanted = wanted
        self._check_requested.set()

    async def run(self) -> None:
        """Renew the certificate whenever it is due, until cancelled."""
        self._schedule()
        while True:
            try:
                await self._save_pending()
                await self._until_due()
                if not self._is_due() and self._roots_verify_certificate():
                    await self._install(replace(self._credentials.bundle, root=self._wanted.root))
                else:
                    await self._renew()
            except PyswarmError as error:
                self._report_failure(error)
                await asyncio.sleep(self._backoff.next())

    def _schedule(self) -> None:
        self._due = renewal_time(self._credentials.not_before, self._credentials.expires_at, self._rng)

    def _is_due(self) -> bool:
        if self._credentials.identity.role is not self._wanted.role or self._due <= self._clock.now():
            return True
        return self._wanted.issuer not in ("", self._credentials.issuer)

    def _roots_differ(self) -> bool:
        return self._wanted.root not in (b"", self._credentials.bundle.root)

    def _roots_verify_certificate(self) -> bool:
        try:
            self._credentials.check(replace(self._credentials.bundle, root=self._wanted.root))
        except PyswarmError:
            return False
        return True

    async def _until_due(self) -> None:
        while not self._is_due() and not self._roots_differ():
            self.problem = ""
            self._backoff.reset()
            self._check_requested.clear()
            try:
                async with asyncio.timeout(min((self._due - self._clock.now()) / SECOND, _RECHECK)):
                    await self._check_requested.wait()
            except TimeoutError:
                continue

    async def _renew(self) -> None:
        key, csr = new_key_and_csr()
        response = await self._ask(csr)
        await self._install(PemBundle(key, bytes(response.certificate), bytes(response.root)))
        log.info("certificate renewed", role=self._credentials.identity.role.name.lower())
        if self._credentials.identity.role is not self._wanted.role:
            raise Unavailable(f"the cluster has not made this node a {self._wanted.role.name.lower()} yet")
        if self._due <= self._clock.now():
            raise _ClocksDiffer
        if self._is_due() or (self._roots_differ() and not self._roots_verify_certificate()):
            raise Unavailable("the managers do not all use the new root certificate yet")

    async def _install(self, bundle: PemBundle) -> None:
        """Save `bundle`, then use it. If the disk is full, use it anyway and save it later.

        After a root rotation, managers refuse old certificates. So a crash must not lose the new certificate.
        """
        self._credentials.check(bundle)
        self._unsaved = bundle
        try:
            await self._save()
        finally:
            self._credentials.replace(bundle)
            self._schedule()

    async def _save(self) -> None:
        if self._unsaved is None:
            return
        try:
            await asyncio.to_thread(self._save_bundle, self._unsaved)
        except OSError as error:
            raise Unavailable(f"cannot save the new certificate: {error.strerror}: {error.filename}") from error
        self._unsaved = None

    async def _save_pending(self) -> None:
        if self._unsaved is not None:
            await self._save()
            # Tell the subscribers that the certificate is saved. They report only saved certificates to the managers.
            self._credentials.replace(self._credentials.bundle)

    def _report_failure(self, error: PyswarmError) -> None:
        reason = error.message
        if self._credentials.expires_at <= self._clock.now() and not isinstance(error, _ClocksDiffer):
            reason = (
                "this node's certificate has expired, so managers refuse it: if this node's clock is wrong, correct "
                f"the clock; if not, run `pyswarm leave --force` and join again with a token ({reason}). "
                f"{LEAVE_DELETES}"
            )
        self.problem = reason
        log.warning("certificate not renewed", reason=reason)


class _ClocksDiffer(Unavailable):
    def __init__(self) -> None:
        super().__init__(
            "this node's clock is too far ahead of a manager's clock: correct the clock of this node or of the managers"
        )
