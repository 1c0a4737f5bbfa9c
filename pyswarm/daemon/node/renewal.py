"""Renews a node's certificate while the node runs.

The node's clock or the leader's can be wrong, and the node cannot tell which. So it takes only a certificate that is
valid by its own clock, and otherwise keeps the present one, which works again once the clocks are right.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from core.backoff import Backoff
from core.clock import SECOND, Clock, WallClock
from core.errors import PermissionDenied, PyswarmError, Unavailable
from core.logs import logger
from core.model import Role
from identity.credentials import Credentials
from identity.keys import new_key_and_csr, sign_request
from identity.model import PemBundle
from identity.root import issued_at
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import BootstrapStub, NodeCAStub
from pyswarm.daemon.manager_calls import call_any_manager
from pyswarm.daemon.node.addresses import bootstrap_address
from pyswarm.daemon.node.enrollment import show_date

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


_RECHECK = 5.0
"""The maximum number of seconds until the clock is read again, because it can jump."""
_ASK_SECONDS = 10.0


def renewal_time(signed_at: int, expires_at: int, rng: Random) -> int:
    """Return the time (ns) at which to renew a certificate: after a random 50 to 80 % of its lifetime.

    Nodes that joined at the same time must not all renew at the same time.
    """
    return signed_at + int((expires_at - signed_at) * rng.uniform(0.5, 0.8))


async def ask_managers(credentials: Credentials, managers: Sequence[str], csr: bytes) -> pb.IssueCertificateResponse:
    """Ask one manager (host:port) after another for a certificate, until a request succeeds. Raises the last error."""
    request = pb.RenewCertificateRequest(csr=csr)
    try:
        return await call_any_manager(
            credentials, managers, lambda channel: NodeCAStub(channel).RenewCertificate(request, timeout=_ASK_SECONDS)
        )
    except Unavailable:
        if credentials.not_before <= WallClock().now():
            raise
    return await ask_for_replacement(credentials, managers, "", csr)


async def ask_for_replacement(
    credentials: Credentials, managers: Sequence[str], token: str, csr: bytes
) -> pb.IssueCertificateResponse:
    """Ask for a certificate without mutual TLS, on the port for joining nodes. An expired one needs a join `token`."""
    held = credentials.bundle
    signature = sign_request(held.key, csr)
    request = pb.ReplaceCertificateRequest(csr=csr, certificate=held.certificate, signature=signature, token=token)
    return await call_any_manager(
        credentials,
        managers,
        lambda channel: BootstrapStub(channel).ReplaceCertificate(request, timeout=_ASK_SECONDS),
        is_final=lambda error: isinstance(error, PermissionDenied),
        address_of=bootstrap_address,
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
        self._requesting = asyncio.Lock()
        self._due = 0
        self._unsaved: PemBundle | None = None
        self.problem = ""
        """The reason why the certificate cannot be renewed, or an empty string."""

    @property
    def has_valid_certificate(self) -> bool:
        """Whether the certificate is within its validity by this node's clock."""
        return self._credentials.is_valid_at(self._clock.now())

    def set_wanted(self, wanted: Wanted) -> None:
        """If the present certificate differs from `wanted`, renew it at once."""
        self._wanted = wanted
        self._check_requested.set()

    async def renew_with(self, ask: Ask) -> None:
        """Get a certificate from `ask` now. Raises PyswarmError."""
        await self._request(ask)
        self.problem = ""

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
        signed_at = issued_at(self._credentials.bundle.certificate)
        self._due = renewal_time(signed_at, self._credentials.expires_at, self._rng)

    def _is_due(self) -> bool:
        if self._due <= self._clock.now() or not self.has_valid_certificate:
            return True
        if self._credentials.identity.role is not self._wanted.role:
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

    async def _request(self, ask: Ask) -> None:
        async with self._requesting:
            key, csr = new_key_and_csr()
            response = await ask(csr)
            offered = Credentials(key, bytes(response.certificate), bytes(response.root))
            if not offered.is_valid_at(self._clock.now()):
                raise _ClocksDiffer(issued_at(offered.bundle.certificate), self._clock.now())
            await self._install(offered.bundle)
        log.info("certificate renewed", role=self._credentials.identity.role.name.lower())

    async def _renew(self) -> None:
        await self._request(self._ask)
        if self._credentials.identity.role is not self._wanted.role:
            raise Unavailable(f"the cluster has not made this node a {self._wanted.role.name.lower()} yet")
        if self._due <= self._clock.now():
            raise _ClocksDiffer(issued_at(self._credentials.bundle.certificate), self._clock.now())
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
        self.problem = _explain(error, self._credentials, self._clock.now())
        log.warning("certificate not renewed", reason=error.message)


def _explain(error: PyswarmError, held: Credentials, now: int) -> str:
    """Return what the user can do about a failed renewal."""
    clock_advice = f"if this node's clock ({show_date(now)}) is wrong, correct the clock"
    if now < held.root_not_before:
        return (
            f"the cluster's root certificate is not valid before {show_date(held.root_not_before)}: {clock_advice}; "
            "if not, run `pyswarm ca --rotate` on a manager"
        )
    if held.is_valid_at(now) or isinstance(error, _ClocksDiffer):
        return error.message
    if now < held.not_before:
        return f"this node's certificate is not valid before {show_date(held.not_before)}: {clock_advice} ({error})"
    return (
        f"this node's certificate has expired, so managers refuse it: {clock_advice}; if not, run the command here "
        f"that `pyswarm join-token {held.identity.role.name.lower()}` prints on a manager. The node keeps its id, "
        "labels and volumes"
    )


class _ClocksDiffer(Unavailable):
    def __init__(self, signed_at: int, now: int) -> None:
        super().__init__(
            f"this node cannot renew its certificate, because its clock shows {show_date(now)} and a manager's shows "
            f"{show_date(signed_at)}: correct the clock of this node or of the managers"
        )
