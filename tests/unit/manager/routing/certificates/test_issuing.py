"""The leader's loop that issues certificates, and the internal authority."""

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND, Clock, WallClock
from core.model import AcmeSettings, Certificate, CertificateSpec, RouterSpec
from core.model.certificates import ACME, INTERNAL, ROOT
from manager.routing.certificates import issuing
from manager.routing.certificates.internal import InternalIssuer, issue_leaf, issue_root
from manager.routing.certificates.issuer import Issued, IssueError, Issuer
from manager.routing.certificates.issuing import IssuingLoop, next_issue
from manager.routing.settings import change_router
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager
from tests.support.waiting import eventually

DAY = 24 * 3600 * SECOND
NOW = time.time_ns()


def as_stored(issued: Issued) -> Certificate:
    return Certificate("root", spec=CertificateSpec(ROOT, issuer=INTERNAL), chain=issued.chain, key=issued.key)


ROOT_CERTIFICATE = as_stored(issue_root("root", b"", NOW))


class Leader(OneManager):
    def __init__(self) -> None:
        super().__init__(WallClock())

    async def need(self, *names: str, issuer: str = ACME, **fields: object) -> None:
        made = [Certificate(name, spec=CertificateSpec(name, issuer=issuer), is_used=True) for name in names]
        await self.replicator.update(lambda tx: [tx.create(replace(item, **fields)) for item in made])

    def __getitem__(self, name: str) -> Certificate:
        return self.store.named(Certificate, name)

    @asynccontextmanager
    async def leading(self, acme: Issuer | None = None, clock: Clock | None = None) -> AsyncIterator[None]:
        clock = clock or WallClock()
        issuers = {INTERNAL: InternalIssuer(self.store, clock)} | ({ACME: acme} if acme else {})
        task = asyncio.create_task(IssuingLoop(self.store, self.replicator, clock, issuers).run())
        try:
            yield
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


class Scripted:
    """An issuer that gets its outcomes from a function, while `is_open` is set."""

    concurrency = 2

    def __init__(self, outcome: Callable[[], Exception | None] = lambda: None) -> None:
        self.calls: list[str] = []
        self.is_open = asyncio.Event()
        self.is_open.set()
        self._outcome = outcome

    async def issue(self, certificate: Certificate) -> Issued:
        self.calls.append(certificate.spec.name)
        await self.is_open.wait()
        if error := self._outcome():
            raise error
        return issue_leaf(certificate.spec.name, ROOT_CERTIFICATE, time.time_ns())


@pytest.fixture
def leader() -> Leader:
    return Leader()


async def test_thousand_internal_names_share_entries_and_are_renewed_when_due(leader: Leader) -> None:
    names = [f"n{number}.test" for number in range(1000)]
    async with leader.leading():
        await leader.need(ROOT, issuer=INTERNAL)
        root = await eventually("the root is issued", lambda: leader[ROOT].chain)
        await leader.need(*names, issuer=INTERNAL)
        await eventually("all are issued", lambda: all(leader[name].chain for name in names))
        first = leader["n0.test"]
        assert 59 * DAY < first.renew_at - NOW < 61 * DAY
        await leader.change(lambda tx: tx.change(first, renew_at=time.time_ns() + SECOND // 10))
        await eventually("it is renewed", lambda: leader["n0.test"].chain != first.chain)
    assert leader["n0.test"].key != first.key
    assert leader[ROOT].chain == root
    assert leader.store.index < 500


async def test_only_due_and_used_names_are_issued_a_few_at_a_time(leader: Leader) -> None:
    acme = Scripted()
    acme.is_open.clear()
    await leader.need("unused", is_used=False)
    await leader.need("valid", renew_at=NOW + DAY)
    await leader.need("in-backoff", next_attempt=NOW + DAY)
    await leader.need("a", "b", "c", "removed", error="earlier", failures=2)
    async with leader.leading(acme):
        await eventually("the first attempts begin", lambda: acme.calls)
        await leader.change(lambda tx: (tx.change(leader["a"], is_used=False), tx.delete(Certificate, "removed")))
        await leader.need(ROOT, issuer=INTERNAL)
        await eventually("the other issuer does not wait", lambda: leader[ROOT].chain)
        assert acme.calls == ["a", "b"]
        acme.is_open.set()
        await eventually("all are issued", lambda: all(leader[name].chain for name in "abc"))
    assert acme.calls == ["a", "b", "c"]
    assert (leader["a"].is_used, leader["b"].error, leader["b"].failures) == (False, "", 0)


async def test_failure_keeps_the_chain_and_its_backoff_binds_the_next_leader(leader: Leader) -> None:
    acme = Scripted(lambda: IssueError("refused", NOW + DAY))
    await leader.need("a", chain=b"earlier")
    async with leader.leading(acme):
        await eventually("the failure is stored", lambda: leader["a"].error == "refused")
    await leader.need("b")
    async with leader.leading(acme):
        await eventually("the next leader works", lambda: leader["b"].error)
    assert acme.calls == ["a", "b"]
    assert (leader["a"].chain, leader["a"].failures, leader["a"].next_attempt) == (b"earlier", 1, NOW + DAY)


async def test_repeated_check_with_the_same_result_is_stored_once(leader: Leader) -> None:
    acme = Scripted(lambda: IssueError("wrong DNS", time.time_ns() + SECOND // 20, is_blocked=True, counts=False))
    await leader.need("a")
    before = leader.store.index
    async with leader.leading(acme):
        await eventually("the check is repeated", lambda: len(acme.calls) > 3)
    assert (leader.store.index - before, leader["a"].failures, leader["a"].is_blocked) == (1, 0, True)


async def test_failure_with_former_settings_is_not_stored(leader: Leader) -> None:
    outcomes = [None, IssueError("no consent", NOW + DAY, is_blocked=True)]
    acme = Scripted(outcomes.pop)
    acme.is_open.clear()
    await leader.need("a")
    async with leader.leading(acme):
        await eventually("the attempt begins", lambda: acme.calls)
        await leader.change(lambda tx: change_router(tx, spec=RouterSpec(acme=AcmeSettings(accepted_directory="x"))))
        acme.is_open.set()
        await eventually("it is issued", lambda: leader["a"].chain)


async def test_unexpected_error_causes_a_backoff_and_is_not_quoted(leader: Leader) -> None:
    await leader.need("a")
    async with leader.leading(Scripted(lambda: ValueError("confidential"))):
        error = await eventually("the failure is stored", lambda: leader["a"].error)
    assert error == "unexpected ValueError: see the log of the leader"
    assert leader["a"].next_attempt > NOW + 59 * SECOND


def handshake(folder: Path, root: bytes, issued: Issued, host: str) -> None:
    """Raise ssl.SSLCertVerificationError unless Python's strict verification accepts the certificate."""
    (folder / "server.pem").write_bytes(issued.key + issued.chain)
    serving, asking = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context(cadata=root.decode())
    serving.load_cert_chain(folder / "server.pem")
    asking.verify_flags |= ssl.VERIFY_X509_STRICT
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = asking.wrap_bio(back, there, server_hostname=host)
    for side in (client, serving.wrap_bio(there, back, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()


@pytest.mark.parametrize("name", ["shop.test", "*.shop.internal", f"{'a' * 63}.{'b' * 63}.test"])
def test_internal_certificate_passes_strict_verification(tmp_path: Path, name: str) -> None:
    handshake(tmp_path, ROOT_CERTIFICATE.chain, issue_leaf(name, ROOT_CERTIFICATE, NOW), name.replace("*", "a"))


@pytest.mark.parametrize("name", ["bank.example.com", "test.example.com", "shop.contest"])
def test_root_is_not_valid_for_other_names(tmp_path: Path, name: str) -> None:
    with pytest.raises(ssl.SSLCertVerificationError, match="permitted subtree violation"):
        handshake(tmp_path, ROOT_CERTIFICATE.chain, issue_leaf(name, ROOT_CERTIFICATE, NOW), name)


@pytest.mark.parametrize("root_signed_at", [0, NOW + 3650 * DAY], ids=["1970", "ten years ahead"])
def test_internal_certificates_from_a_wrong_clock_are_accepted(tmp_path: Path, root_signed_at: int) -> None:
    root = as_stored(issue_root("root", b"", root_signed_at))
    handshake(tmp_path, root.chain, issue_leaf("a.test", root, NOW + 80 * DAY), "a.test")


async def test_internal_certificate_is_replaced_when_a_clock_that_was_years_ahead_is_corrected(
    leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(issuing, "_LONGEST_SLEEP", 0.01)
    clock = ManualClock(NOW + 3650 * DAY)
    async with leader.leading(clock=clock):
        await leader.need(ROOT, issuer=INTERNAL)
        root = await eventually("the root is issued", lambda: leader[ROOT].chain)
        await leader.need("a.test", issuer=INTERNAL)
        await eventually("it is issued", lambda: leader["a.test"].not_before > NOW)
        clock.advance(-3650 * DAY)
        await eventually("it is valid", lambda: leader["a.test"].not_before < NOW < leader["a.test"].not_after)
    assert leader[ROOT].chain == root


@pytest.mark.parametrize(
    ("issuer", "stored", "now", "expected"),
    [
        pytest.param(ACME, {"renew_at": NOW + 200 * DAY}, NOW, NOW + 60 * DAY, id="renewal after the expiry"),
        pytest.param(ACME, {"renew_at": NOW + 200 * DAY}, NOW + 199 * DAY, NOW + 200 * DAY, id="clock still ahead"),
        pytest.param(ACME, {"next_attempt": NOW + 80 * DAY}, NOW, NOW + 60 * DAY, id="impossible backoff"),
        pytest.param(ACME, {"next_attempt": NOW + 67 * DAY}, NOW + 60 * DAY, NOW + 67 * DAY, id="rate limit"),
        pytest.param(ACME, {}, NOW - DAY, NOW + 60 * DAY, id="no order because the clock is behind"),
        pytest.param(INTERNAL, {}, DAY, NOW + 60 * DAY, id="no replacement in 1970"),
    ],
)
def test_times_from_a_wrong_clock_do_not_delay_a_renewal(issuer: str, stored: dict, now: int, expected: int) -> None:
    times = {"not_before": NOW, "renew_at": NOW + 60 * DAY, "not_after": NOW + 90 * DAY} | stored
    assert next_issue(Certificate("a", spec=CertificateSpec("a", issuer=issuer), **times), now) == expected


def test_clients_with_the_former_root_accept_its_renewal(tmp_path: Path) -> None:
    renewed = as_stored(issue_root("root", ROOT_CERTIFICATE.key, NOW))
    assert renewed.chain != ROOT_CERTIFICATE.chain
    handshake(tmp_path, ROOT_CERTIFICATE.chain, issue_leaf("a.test", renewed, NOW), "a.test")
