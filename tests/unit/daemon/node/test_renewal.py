"""Renewal of a node's certificate: its time, its triggers, and its retries.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from unittest.mock import patch

import grpc
import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.clock import SECOND
from core.errors import NotLeader, PyswarmError, Unavailable
from core.model import Role
from core.transport.rpc import abort
from identity.access import Context
from identity.certificates import root_fingerprint
from identity.credentials import Credentials
from identity.files import NodeKeys, save
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity, PemBundle
from identity.root import cross_sign, issue
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import NodeCAServicer, add_NodeCAServicer_to_server
from pyswarm.daemon.node import renewal
from pyswarm.daemon.node.renewal import Renewer, Wanted, ask_managers, renewal_time
from tests.support.data.certificates import DAY, HOUR, Issuer, issue_with_start_date
from tests.support.fakes.clock import ManualClock
from tests.support.saved_credentials import load_credentials
from tests.support.waiting import eventually

NODE = "n" * 25


@given(st.integers(HOUR, 400 * DAY), st.integers())
def test_CA_05_renewal_is_due_after_50_to_80_percent_of_the_lifetime(life: int, seed: int) -> None:
    issued = 1_700_000_000 * SECOND
    due = renewal_time(issued, issued + life, Random(seed))
    assert issued + life * 0.5 - 1 <= due <= issued + life * 0.8 + 1


def test_CA_05_nodes_that_joined_at_the_same_time_renew_at_different_times() -> None:
    times = {renewal_time(0, 90 * DAY, Random(seed)) // HOUR for seed in range(100)}
    assert len(times) > 80


class FakeAuthority:
    """Issues certificates with dates from its own clock, or raises the next of `failures`."""

    def __init__(self, issuer: Issuer, clock: ManualClock) -> None:
        self.issuer = issuer
        self.clock = clock
        self.role = Role.WORKER
        self.lifetime = 90 * DAY
        self.failures: list[PyswarmError] = []
        self.asked = 0
        self.trusted = issuer.root
        self.behind = b""
        """The new root, signed by the old root. It is appended to each certificate. Empty without a root rotation."""

    async def ask(self, csr: bytes) -> pb.IssueCertificateResponse:
        self.asked += 1
        if self.failures:
            raise self.failures.pop(0)
        identity = NodeIdentity(NODE, self.role, self.issuer.cluster_id)
        leaf = issue(self.issuer.root, self.issuer.key, csr, identity, self.clock.now(), self.lifetime)
        return pb.IssueCertificateResponse(node_id=NODE, certificate=leaf + self.behind, root=self.trusted)


class Environment:
    """A node's `Renewer`, which requests its certificates from a `FakeAuthority`."""

    def __init__(self, folder: Path) -> None:
        self.clock = ManualClock()
        self.issuer = Issuer(now=self.clock.now())
        self.authority = FakeAuthority(self.issuer, self.clock)
        self.credentials = self.issuer.credentials(NODE, lifetime=90 * DAY)
        self.folder = folder
        self.full = False
        """Whether the node's disk is full."""
        self._wanted = Wanted(self.credentials.identity.role)
        self.renewer = Renewer(self.credentials, self.save, self.authority.ask, self.clock, Random(7))
        backoff = self.renewer._backoff
        backoff.next = partial(self._pause, backoff.next)  # type: ignore[method-assign]
        self.pauses = 0
        """Number of pauses after failures. Each is ten times shorter than on a real node."""

    def save(self, bundle: PemBundle) -> None:
        if self.full:
            raise OSError(28, "No space left on device")
        save(self.folder, NodeKeys(bundle))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        task = asyncio.create_task(self.renewer.run())
        try:
            yield
        finally:
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

    async def wait_for_paused_requests(self) -> None:
        """Wait for two more requests, and check that the renewer pauses between requests."""
        begun, paused = self.authority.asked, self.pauses
        await eventually("two more requests are made", lambda: self.authority.asked >= begun + 2)
        assert self.authority.asked - begun <= self.pauses - paused + 1

    def _pause(self, next_pause: Callable[[], float]) -> float:
        self.pauses += 1
        return next_pause() / 10

    def want(self, wanted: Wanted) -> None:
        self._wanted = wanted
        self.wake()

    def wake(self) -> None:
        """Make the renewer read the clock."""
        self.renewer.set_wanted(self._wanted)

    async def wait_until_idle(self) -> None:
        """Wait until the renewer has checked the clock and is idle again."""
        self.wake()
        for _ in range(20):
            await asyncio.sleep(0)


@pytest.fixture
def env(tmp_path: Path) -> Environment:
    return Environment(tmp_path / "certificates")


async def test_CA_05_certificate_is_renewed_when_due_and_not_earlier(env: Environment) -> None:
    old = env.credentials.bundle
    changes: list[int] = []
    env.credentials.subscribe(lambda: changes.append(env.credentials.expires_at))
    async with env.running():
        env.clock.advance(45 * DAY - 1)
        await env.wait_until_idle()
        assert env.authority.asked == 0
        env.clock.advance(27 * DAY + 1)
        env.wake()
        await eventually("the certificate is renewed", lambda: (env.folder / "node.pem").exists())
        await env.wait_until_idle()
    assert env.authority.asked == 1
    assert changes == [env.clock.now() + 90 * DAY]
    assert env.credentials.bundle.key != old.key
    saved = load_credentials(env.folder)
    assert saved is not None
    assert saved.bundle == env.credentials.bundle
    assert env.renewer.problem == ""


async def test_CA_05_renewal_of_an_expired_certificate_is_retried(env: Environment) -> None:
    env.clock.advance(91 * DAY)
    env.authority.failures = [Unavailable("handshake failed"), Unavailable("handshake failed")]
    problems: set[str] = set()
    async with env.running():
        await eventually("a renewal is attempted", lambda: problems.add(env.renewer.problem) or env.authority.asked)
        await eventually("a problem is reported", lambda: problems.add(env.renewer.problem) or any(problems))
        await eventually("the certificate is renewed", lambda: env.credentials.expires_at > env.clock.now())
        await eventually("the problem is cleared", lambda: env.renewer.problem == "")
    assert env.authority.asked == 3
    assert all("has expired" in problem and "pyswarm join-token worker" in problem for problem in problems if problem)


async def test_CA_05_forward_clock_jump_triggers_renewal(env: Environment) -> None:
    async with env.running():
        await env.wait_until_idle()
        env.clock.advance(10 * 365 * DAY)
        env.wake()
        await eventually("the certificate is renewed", lambda: env.credentials.expires_at > env.clock.now())


async def test_CA_05_backward_clock_jump_triggers_no_renewal(env: Environment) -> None:
    async with env.running():
        env.clock.advance(-365 * DAY)
        await env.wait_until_idle()
    assert env.authority.asked == 0
    assert env.renewer.problem == ""


async def test_CA_05_renewal_is_retried_if_the_managers_clocks_are_behind(env: Environment) -> None:
    env.authority.clock = ManualClock(env.clock.now())
    env.clock.advance(200 * DAY)
    async with env.running():
        problem = await eventually("a problem is reported", lambda: env.renewer.problem)
        assert "correct the clock of this node or of the managers" in problem
        assert "leave" not in problem
        await env.wait_for_paused_requests()
        env.clock.advance(-200 * DAY)
        await eventually("the problem is cleared", lambda: not env.renewer.problem)


async def test_certificate_is_kept_if_the_new_one_has_expired_already(env: Environment) -> None:
    old = env.credentials.bundle
    env.authority.clock = ManualClock(env.clock.now() - 200 * DAY)
    env.clock.advance(80 * DAY)
    async with env.running():
        problem = await eventually("a problem is reported", lambda: env.renewer.problem)
        assert "correct the clock of this node or of the managers" in problem
        await env.wait_for_paused_requests()
        assert (env.credentials.bundle, load_credentials(env.folder)) == (old, None)
        env.authority.clock = env.clock
        await eventually("the certificate is renewed", lambda: env.credentials.bundle != old)


async def test_certificate_is_kept_if_an_older_leader_signs_one_that_is_not_valid_yet(env: Environment) -> None:
    old = env.credentials.bundle
    key, csr = new_key_and_csr()
    early = issue_with_start_date(
        env.issuer.root, env.issuer.key, csr, env.credentials.identity, env.clock.now() + 80 * DAY, DAY
    )

    async def ask(_: bytes) -> pb.IssueCertificateResponse:
        return pb.IssueCertificateResponse(certificate=early, root=env.issuer.root)

    with patch.object(renewal, "new_key_and_csr", return_value=(key, csr)), pytest.raises(Unavailable, match="clock"):
        await env.renewer.renew_with(ask)
    assert env.credentials.bundle is old


async def test_role_change_triggers_renewal(env: Environment) -> None:
    async with env.running():
        await env.wait_until_idle()
        env.want(Wanted(Role.WORKER))
        await env.wait_until_idle()
        assert env.authority.asked == 0
        env.authority.role = Role.MANAGER
        env.want(Wanted(Role.MANAGER))
        await eventually("the node is promoted", lambda: env.credentials.identity.role is Role.MANAGER)
        env.authority.role = Role.WORKER
        env.want(Wanted(Role.WORKER))
        await eventually("the node is demoted", lambda: env.credentials.identity.role is Role.WORKER)
    assert env.authority.asked == 2


async def test_renewal_is_repeated_until_the_certificate_has_the_new_role(env: Environment) -> None:
    async with env.running():
        env.want(Wanted(Role.MANAGER))
        problem = await eventually("a problem is reported", lambda: env.renewer.problem)
        assert "has not made this node a manager yet" in problem
        env.authority.role = Role.MANAGER
        await eventually("the node is promoted", lambda: env.credentials.identity.role is Role.MANAGER)


async def test_certificate_is_used_at_once_and_saved_when_the_disk_has_space(env: Environment) -> None:
    env.full = True
    notified: list[bytes] = []
    env.credentials.subscribe(lambda: notified.append(env.credentials.bundle.certificate))
    async with env.running():
        env.want(Wanted(Role.MANAGER))
        env.authority.role = Role.MANAGER
        problem = await eventually("a problem is reported", lambda: env.renewer.problem)
        assert "No space left on device" in problem
        assert env.credentials.identity.role is Role.MANAGER
        env.full = False
        await eventually("the certificate is saved", lambda: not env.renewer.problem)
    assert env.authority.asked == 1
    assert notified == [env.credentials.bundle.certificate] * 2, (
        "subscribers must be notified again when the certificate is saved"
    )
    saved = load_credentials(env.folder)
    assert saved is not None
    assert saved.bundle == env.credentials.bundle


async def test_CA_06_certificate_from_a_new_root_is_saved_before_use(env: Environment) -> None:
    old, new = env.issuer, Issuer(env.issuer.cluster_id, now=env.clock.now())
    crossed = cross_sign(old.root, old.key, new.root, env.clock.now())
    wanted = Wanted(Role.WORKER, root_fingerprint(new.root), old.root + new.root)
    env.authority.issuer, env.authority.trusted = new, old.root + new.root
    env.authority.behind = crossed
    used: list[bool] = []

    def on_disk() -> None:
        saved = load_credentials(env.folder)
        used.append(saved is not None and saved.bundle == env.credentials.bundle)

    env.credentials.subscribe(on_disk)
    async with env.running():
        await env.wait_until_idle()
        env.want(wanted)
        await eventually("the new root has issued the certificate", lambda: env.credentials.issuer == wanted.issuer)
        env.want(wanted)
        await env.wait_until_idle()
        assert env.authority.asked == 1
        env.want(replace(wanted, issuer="", root=new.root))
        await eventually("only the new root is trusted", lambda: env.credentials.bundle.root == new.root)
    assert env.authority.asked == 1, "a change of the trusted roots alone must not request a certificate"
    assert used == [True, True]


async def test_CA_06_certificate_from_an_untrusted_issuer_is_renewed(env: Environment) -> None:
    new = Issuer(env.issuer.cluster_id, now=env.clock.now())
    env.authority.issuer, env.authority.trusted = new, new.root
    async with env.running():
        env.want(Wanted(Role.WORKER, root=new.root))
        await eventually("the new root has issued the certificate", lambda: env.credentials.bundle.root == new.root)
    assert env.authority.asked == 1


async def test_CA_06_renewal_is_retried_until_managers_use_the_new_root(env: Environment) -> None:
    async with env.running():
        env.want(Wanted(Role.WORKER, "f" * 64))
        problem = await eventually("a problem is reported", lambda: env.renewer.problem)
        assert "do not all use the new root certificate yet" in problem
        await env.wait_for_paused_requests()


async def test_certificate_of_another_node_is_refused(env: Environment) -> None:
    stranger = env.issuer.credentials("x" * 25, now=env.clock.now()).bundle
    old = env.credentials.bundle

    async def wrong(csr: bytes) -> pb.IssueCertificateResponse:
        return pb.IssueCertificateResponse(certificate=stranger.certificate, root=stranger.root)

    renewer = Renewer(env.credentials, env.save, wrong, env.clock, Random(7))
    renewer.set_wanted(Wanted(Role.MANAGER))
    task = asyncio.create_task(renewer.run())
    await eventually("a problem is reported", lambda: renewer.problem)
    task.cancel()
    assert env.credentials.bundle is old
    assert load_credentials(env.folder) is None


class FakeManager(NodeCAServicer):
    def __init__(self, respond: Callable[[], Awaitable[pb.IssueCertificateResponse]]) -> None:
        self._respond = respond
        self.asked = 0

    async def RenewCertificate(
        self, request: pb.RenewCertificateRequest, context: Context
    ) -> pb.IssueCertificateResponse:
        self.asked += 1
        try:
            return await self._respond()
        except PyswarmError as error:
            await abort(context, error)


@asynccontextmanager
async def serving(credentials: Credentials, manager: FakeManager) -> AsyncIterator[str]:
    server = grpc.aio.server()
    add_NodeCAServicer_to_server(manager, server)
    port = server.add_secure_port("127.0.0.1:0", credentials.server_credentials())
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


async def test_renewal_finds_the_leader_through_a_follower() -> None:
    issuer = Issuer()
    leaders: list[str] = []

    async def leads() -> pb.IssueCertificateResponse:
        return pb.IssueCertificateResponse(node_id="from the leader")

    async def follows() -> pb.IssueCertificateResponse:
        raise NotLeader(leaders[-1])

    server, caller = issuer.credentials(role=Role.MANAGER), issuer.credentials()
    follower, leader = FakeManager(follows), FakeManager(leads)
    csr = new_key_and_csr()[1]
    async with serving(server, leader) as first, serving(server, follower) as address:
        leaders.append(first)
        response = await ask_managers(caller, ["127.0.0.1:1", address, address], csr)
        assert response.node_id == "from the leader"
        assert (follower.asked, leader.asked) == (1, 1)

        leaders.append(address)  # the follower names itself as leader
        with pytest.raises(NotLeader):
            await ask_managers(caller, [address], csr)
    with pytest.raises(Unavailable, match="no address of a manager"):
        await ask_managers(caller, [], csr)
