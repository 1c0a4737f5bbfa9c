"""Joining a cluster. The given address may belong to another cluster or program.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import socket
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import grpc
import pytest

from core.clock import SECOND
from core.errors import (
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    NotLeader,
    PermissionDenied,
    PyswarmError,
    ResourceExhausted,
    Unavailable,
)
from core.formats import FORMAT
from core.model import Availability, Role
from core.transport.rpc import abort
from identity.access import Context
from identity.certificates import root_fingerprint
from identity.credentials import Credentials
from identity.model import NodeIdentity
from identity.root import cross_sign, issue
from identity.tokens import new_token
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import BootstrapServicer, add_BootstrapServicer_to_server
from pyswarm.daemon.node.addresses import bootstrap_address
from pyswarm.daemon.node.enrollment import clock_difference, join
from tests.support.data.certificates import DAY, Issuer
from tests.support.fakes.clock import ManualClock

NODE = "n" * 25


class FakeBootstrap(BootstrapServicer):
    """Issues certificates to new nodes and records their requests."""

    def __init__(self, issuer: Issuer) -> None:
        self.issuer = issuer
        self.root = issuer.root
        self.now = 0
        self.format = FORMAT
        self.answered_root = issuer.root
        self.failures: list[PyswarmError] = []
        self.root_failures: list[PyswarmError] = []
        self.requests: list[pb.IssueCertificateRequest] = []

    async def GetRootCA(self, request: pb.GetRootCARequest, context: Context) -> pb.GetRootCAResponse:
        if self.root_failures:
            await abort(context, self.root_failures.pop(0))
        return pb.GetRootCAResponse(cert=self.root, now=self.now, format=self.format)

    async def IssueCertificate(
        self, request: pb.IssueCertificateRequest, context: Context
    ) -> pb.IssueCertificateResponse:
        self.requests.append(request)
        if self.failures:
            await abort(context, self.failures.pop(0))
        identity = NodeIdentity(NODE, Role.WORKER, self.issuer.cluster_id)
        leaf = issue(self.issuer.root, self.issuer.key, request.csr, identity, self.issuer.now, DAY)
        return pb.IssueCertificateResponse(node_id=NODE, certificate=leaf, root=self.answered_root)


@asynccontextmanager
async def serving(bootstrap: FakeBootstrap, credentials: Credentials) -> AsyncIterator[str]:
    """Serve `bootstrap`, and yield the address to join.

    The port in this address is one below the bootstrap server's port.
    """
    server = grpc.aio.server(options=[("grpc.so_reuseport", 0)])
    add_BootstrapServicer_to_server(bootstrap, server)
    port = server.add_secure_port("127.0.0.1:0", credentials.bootstrap_server_credentials())
    await server.start()
    try:
        yield f"127.0.0.1:{port - 1}"
    finally:
        await server.stop(0)


@asynccontextmanager
async def listening(
    accepted: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
    context: ssl.SSLContext | None = None,
) -> AsyncIterator[str]:
    """Run a server that is not a manager, and yield the address to join. `accepted` handles each connection."""
    server = await asyncio.start_server(accepted, "127.0.0.1", 0, ssl=context)
    async with server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1] - 1}"


async def try_join(token: str, *managers: str, now: int | None = None, timeout: float = 30) -> Credentials:
    clock = ManualClock(time.time_ns() if now is None else now)
    return await join(managers, token, Availability.DRAIN, clock, timeout)


async def test_CA_01_node_joins_with_only_a_token() -> None:
    issuer = Issuer()
    bootstrap, token = FakeBootstrap(issuer), new_token(issuer.root)
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        credentials = await try_join(f" {token}\n", address)
    assert credentials.identity == NodeIdentity(NODE, Role.WORKER, issuer.cluster_id)
    assert credentials.bundle.root == issuer.root
    (request,) = bootstrap.requests
    assert (request.token, request.availability) == (token, Availability.DRAIN)


async def test_node_waits_while_the_manager_gets_too_many_requests() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.root_failures, bootstrap.failures = [ResourceExhausted("limit")], [ResourceExhausted("limit")]
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        credentials = await try_join(new_token(issuer.root), address)
    assert credentials.identity.node_id == NODE
    assert len(bootstrap.requests) == 2


@pytest.mark.slow
async def test_node_reports_a_manager_that_stays_too_busy() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.root_failures = [ResourceExhausted("limit")] * 100
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(Unavailable, match="gets too many requests: try again"):
            await try_join(new_token(issuer.root), address, timeout=3)


async def test_CA_01_token_is_not_sent_to_another_cluster() -> None:
    ours, theirs = Issuer(), Issuer()
    bootstrap = FakeBootstrap(theirs)
    async with serving(bootstrap, theirs.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(PermissionDenied, match=r"another cluster.*older than this root certificate.*join-token"):
            await try_join(new_token(ours.root), address)
    assert bootstrap.requests == []


async def test_CA_01_token_is_not_sent_to_a_server_with_a_copied_root() -> None:
    """The root certificate is public, but it has not issued the server's certificate."""
    ours, theirs = Issuer(), Issuer()
    bootstrap = FakeBootstrap(theirs)
    bootstrap.root = ours.root
    async with serving(bootstrap, theirs.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(PermissionDenied, match="may be intercepting the connection"):
            await try_join(new_token(ours.root), address)
    assert bootstrap.requests == []


@pytest.mark.parametrize("honest_connections", [2, 3])
async def test_CA_01_token_is_not_sent_if_a_later_connection_is_intercepted(honest_connections: int) -> None:
    ours, theirs = Issuer(), Issuer()
    honest, impostor = FakeBootstrap(ours), FakeBootstrap(theirs)
    connections: list[str] = []
    async with (
        serving(honest, ours.credentials(role=Role.MANAGER)) as good,
        serving(impostor, theirs.credentials(role=Role.MANAGER)) as evil,
        intercepted(good, honest_connections, evil, connections) as address,
    ):
        with pytest.raises((Unavailable, DeadlineExceeded, PermissionDenied)):
            await try_join(new_token(ours.root), address, timeout=3)
    assert connections[: honest_connections + 1] == [good] * honest_connections + [evil]
    assert honest.requests == impostor.requests == []


async def test_join_retries_if_the_manager_renews_its_certificate() -> None:
    issuer = Issuer()
    connections: list[str] = []
    async with (
        serving(FakeBootstrap(issuer), issuer.credentials(role=Role.MANAGER)) as before,
        serving(FakeBootstrap(issuer), issuer.credentials(role=Role.MANAGER)) as after,
        intercepted(before, 1, after, connections) as address,
    ):
        credentials = await try_join(new_token(issuer.root), address)
    assert credentials.bundle.root == issuer.root
    assert before in connections


@asynccontextmanager
async def intercepted(first: str, count: int, then: str, connections: list[str]) -> AsyncIterator[str]:
    """Relay the first `count` connections to `first`, and later connections to `then`.

    Append each target to `connections`.
    """

    async def relayed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target = first if len(connections) < count else then
        connections.append(target)
        host, port = bootstrap_address(target).split(":")
        far_reader, far_writer = await asyncio.open_connection(host, int(port))
        await asyncio.gather(pour(reader, far_writer), pour(far_reader, writer))

    async with listening(relayed) as address:
        yield address


async def pour(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    writer.close()


async def test_CA_01_token_is_not_sent_to_a_worker() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    async with serving(bootstrap, issuer.credentials()) as address:
        with pytest.raises(Unavailable, match="not a manager of a pyswarm cluster"):
            await try_join(new_token(issuer.root), address)
    assert bootstrap.requests == []


async def test_CA_06_node_that_joins_during_a_rotation_trusts_both_roots() -> None:
    """The token is for the old root; the new root issued the manager's certificate."""
    old = Issuer()
    new = Issuer(old.cluster_id)
    crossed = cross_sign(old.root, old.key, new.root, old.now)
    bundle = new.credentials(role=Role.MANAGER).bundle
    shown = Credentials(bundle.key, bundle.certificate + crossed, old.root + new.root)
    bootstrap = FakeBootstrap(new)
    bootstrap.root, bootstrap.answered_root = old.root, old.root + new.root
    async with serving(bootstrap, shown) as address:
        joined = await try_join(new_token(old.root), address)
    assert joined.bundle.root == old.root + new.root
    assert joined.issuer == root_fingerprint(new.root)


async def test_CA_01_answer_with_another_root_is_refused() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.answered_root = Issuer().root
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(PermissionDenied, match="does not match the token"):
            await try_join(new_token(issuer.root), address)


async def test_CA_01_refusal_by_the_manager_is_raised_unchanged() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.failures = [PermissionDenied("the join token is not valid: it was rotated")]
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(PermissionDenied, match="it was rotated"):
            await try_join(new_token(issuer.root), address)
    assert len(bootstrap.requests) == 1


async def test_join_waits_for_a_leader() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.failures = [NotLeader(), Unavailable("the cluster has lost its quorum")]
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        await try_join(new_token(issuer.root), address)
    assert len(bootstrap.requests) == 3


@pytest.mark.slow
async def test_join_without_a_leader_raises_the_error_from_the_manager() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.failures = [Unavailable("the cluster has lost its quorum")] * 1000
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(Unavailable, match="lost its quorum"):
            await try_join(new_token(issuer.root), address, timeout=3)


async def test_join_uses_the_next_manager_if_the_first_is_unreachable() -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        credentials = await try_join(new_token(issuer.root), "127.0.0.1:1", address)
    assert credentials.identity.node_id == NODE


async def test_malformed_tokens_and_addresses_are_refused() -> None:
    token = new_token(Issuer().root)
    with pytest.raises(InvalidArgument, match="invalid join token"):
        await try_join("SWMTKN-1-short", "127.0.0.1:1")
    with pytest.raises(InvalidArgument, match="invalid address"):
        await try_join(token, "two words:1")
    with pytest.raises(InvalidArgument, match="invalid port"):
        await try_join(token, "127.0.0.1:65536")
    with pytest.raises(InvalidArgument, match="no manager to join"):
        await try_join(token)


async def test_unknown_host_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    async def unknown(*args: object, **kwargs: object) -> list[object]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", unknown)
    with pytest.raises(InvalidArgument, match="cannot find the host 'no-such-host'"):
        await try_join(new_token(Issuer().root), "no-such-host:2377")


async def test_refused_connection_is_reported() -> None:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
        with pytest.raises(Unavailable, match=rf"nothing listens on 127.0.0.1:{port} .*127.0.0.1:{port - 1}\b"):
            await try_join(new_token(Issuer().root), f"127.0.0.1:{port - 1}")


async def test_silent_server_causes_a_timeout() -> None:
    async def silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    async with listening(silent) as address:
        with pytest.raises(
            DeadlineExceeded,
            match=rf"the manager at {address} accepts new nodes\) did not answer within 0.5 s.*firewall",
        ):
            await try_join(new_token(Issuer().root), address, timeout=0.5)


async def test_server_without_tls_is_reported() -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"220 mail.example.org ESMTP\r\n")
        await writer.drain()
        await reader.read()
        writer.close()

    async with listening(greet) as address:
        with pytest.raises(Unavailable, match="is not a manager of a pyswarm cluster"):
            await try_join(new_token(Issuer().root), address)


async def test_server_that_closes_connections_is_reported() -> None:
    async def close_at_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.transport.abort()

    async with listening(close_at_once) as address:
        with pytest.raises(Unavailable, match=r"cannot reach|is not a manager"):
            await try_join(new_token(Issuer().root), address)


async def test_tls_server_without_grpc_is_reported() -> None:
    async def web(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await writer.drain()
        writer.close()

    issuer = Issuer()
    context = issuer.credentials(role=Role.MANAGER).tls_context(server_side=True)
    context.verify_mode = ssl.CERT_NONE
    async with listening(web, context) as address:
        with pytest.raises(Unavailable, match="is not a manager of a pyswarm cluster"):
            await try_join(new_token(issuer.root), address)


@pytest.mark.parametrize("off_by", [-60 * DAY, 60 * DAY])
async def test_wrong_clock_is_reported(off_by: int) -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER, with_start_date=True)) as address:
        with pytest.raises(FailedPrecondition, match="correct the clock that is wrong"):
            await try_join(new_token(issuer.root), address, now=issuer.now + off_by)
    assert bootstrap.requests == []


async def test_join_fails_if_the_leader_signs_a_certificate_that_has_expired_already() -> None:
    issuer = Issuer()
    manager = issuer.credentials(role=Role.MANAGER)
    issuer.now -= 200 * DAY
    async with serving(FakeBootstrap(issuer), manager) as address:
        with pytest.raises(FailedPrecondition, match=f"correct the clock that is wrong, run `pyswarm node rm {NODE}`"):
            await try_join(new_token(issuer.root), address)


@pytest.mark.parametrize(("stated", "relation"), [(0, "an earlier"), (FORMAT + 1, "a later")])
async def test_manager_of_another_version_gets_no_token(stated: int, relation: str) -> None:
    issuer = Issuer()
    bootstrap = FakeBootstrap(issuer)
    bootstrap.format = stated
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        with pytest.raises(FailedPrecondition, match=f"runs {relation} version of pyswarm"):
            await try_join(new_token(issuer.root), address)
    assert not bootstrap.requests


async def test_clock_is_compared_with_the_managers_clock() -> None:
    issuer = Issuer()
    bootstrap, clock = FakeBootstrap(issuer), ManualClock(time.time_ns())
    async with serving(bootstrap, issuer.credentials(role=Role.MANAGER)) as address:
        for difference in (0, 90 * SECOND, -90 * SECOND):
            bootstrap.now = clock.now() + difference
            assert await clock_difference(address, clock) == difference
