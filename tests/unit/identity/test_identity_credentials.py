"""Mutual TLS on real connections, also while the credentials are replaced."""

import asyncio
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import grpc
import pytest

from core.errors import InvalidArgument, PermissionDenied, Unauthenticated, Unavailable, Untrusted
from core.memory_files import create_memory_file
from core.model import Role
from identity.credentials import Credentials
from identity.tls import verified_peer
from tests.support.data.certificates import DAY, EverythingServed, Issuer, Method, all_methods, call, serving

PROBE: Method = next(method for method in all_methods() if method.path.endswith("/Probe"))
GET_ROOT: Method = next(method for method in all_methods() if method.path.endswith("/GetRootCA"))


async def reach(caller: Credentials, address: str, server: str, method: Method = PROBE) -> None:
    async with caller.channel(address, server) as channel:
        await call(channel, method)


def test_key_certificate_and_root_must_belong_together() -> None:
    issuer = Issuer()
    one, other = issuer.credentials().bundle, issuer.credentials().bundle
    with pytest.raises(InvalidArgument, match="private key does not match the certificate"):
        Credentials(other.key, one.certificate, one.root)
    with pytest.raises(InvalidArgument, match="not signed by the cluster's root"):
        Credentials(one.key, one.certificate, Issuer().root)
    with pytest.raises(InvalidArgument):
        Credentials(one.key, b"", one.root)
    with pytest.raises(InvalidArgument):
        Credentials(b"", one.certificate, one.root)


def test_replacement_must_be_for_the_same_node() -> None:
    issuer = Issuer()
    credentials = issuer.credentials("a" * 25)
    before = credentials.bundle
    other_node = issuer.credentials("b" * 25).bundle
    with pytest.raises(InvalidArgument, match="another node"):
        credentials.replace(other_node)
    assert credentials.bundle is before


def test_subscribers_are_called_at_every_replacement_until_they_unsubscribe() -> None:
    issuer = Issuer()
    credentials = issuer.credentials("a" * 25)
    roles: list[Role] = []
    unsubscribe = credentials.subscribe(lambda: roles.append(credentials.identity.role))
    promoted, demoted = issuer.credentials("a" * 25, Role.MANAGER).bundle, issuer.credentials("a" * 25).bundle
    credentials.replace(promoted)
    credentials.replace(demoted)
    unsubscribe()
    credentials.replace(promoted)
    assert roles == [Role.MANAGER, Role.WORKER]


async def test_server_must_have_the_expected_node_id_or_role() -> None:
    issuer = Issuer()
    server, caller = issuer.credentials("a" * 25, Role.MANAGER), issuer.credentials()
    async with serving(server.server_credentials(), EverythingServed()) as address:
        await reach(caller, address, "a" * 25)
        await reach(caller, address, "swarm-manager")
        for wrong in ("b" * 25, "swarm-worker", "localhost", "127.0.0.1"):
            with pytest.raises(Unavailable):
                await reach(caller, address, wrong)


async def test_worker_is_not_accepted_as_a_manager() -> None:
    issuer = Issuer()
    async with serving(issuer.credentials().server_credentials(), EverythingServed()) as address:
        await reach(issuer.credentials(), address, "swarm-worker")
        with pytest.raises(Unavailable):
            await reach(issuer.credentials(), address, "swarm-manager")


async def test_clients_and_servers_refuse_certificates_of_another_root() -> None:
    ours, theirs = Issuer("c" * 25), Issuer("c" * 25)
    everything = EverythingServed()
    async with serving(ours.credentials(role=Role.MANAGER).server_credentials(), everything) as address:
        with pytest.raises(Untrusted, match="belongs to another cluster"):
            await reach(theirs.credentials(), address, "swarm-manager")
        foreign = theirs.credentials()
        trusting = grpc.ssl_channel_credentials(ours.root, foreign.bundle.key, foreign.bundle.certificate)
        options = [("grpc.ssl_target_name_override", "swarm-manager")]
        async with grpc.aio.secure_channel(address, trusting, options=options) as channel:
            with pytest.raises(Unavailable):
                await call(channel, PROBE)
    assert everything.reached == []


async def test_new_certificate_affects_only_new_connections() -> None:
    issuer = Issuer()
    server = issuer.credentials("a" * 25, now=issuer.now - 30 * DAY, lifetime=2 * DAY)
    caller = issuer.credentials()
    async with serving(server.server_credentials(), EverythingServed()) as address:
        with pytest.raises(Unavailable):  # the server's certificate has expired
            await reach(caller, address, "a" * 25)
        fresh = issuer.credentials("a" * 25).bundle
        server.replace(fresh)
        async with caller.channel(address, "a" * 25) as old:
            await call(old, PROBE)
            promoted = issuer.credentials("a" * 25, Role.MANAGER).bundle
            server.replace(promoted)
            await reach(caller, address, "swarm-manager")
            await call(old, PROBE)


async def test_bootstrap_server_accepts_clients_without_a_certificate() -> None:
    issuer = Issuer()
    server = issuer.credentials("a" * 25)
    anyone = grpc.ssl_channel_credentials(issuer.root)

    async def ask(name: str) -> None:
        options = [("grpc.ssl_target_name_override", name), ("grpc.use_local_subchannel_pool", 1)]
        async with grpc.aio.secure_channel(address, anyone, options=options) as channel:
            await call(channel, GET_ROOT)

    async with serving(server.bootstrap_server_credentials(), EverythingServed()) as address:
        await ask("swarm-worker")
        with pytest.raises(Unavailable):
            await ask("swarm-manager")
        promoted = issuer.credentials("a" * 25, Role.MANAGER).bundle
        server.replace(promoted)
        await ask("swarm-manager")


def old_tls(version: ssl.TLSVersion) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("ALL:@SECLEVEL=0")
    context.set_alpn_protocols(["h2"])
    context.minimum_version = ssl.TLSVersion.TLSv1
    context.maximum_version = version
    return context


async def negotiated(address: str, context: ssl.SSLContext) -> str | None:
    host, _, port = address.rpartition(":")
    _, writer = await asyncio.open_connection(host, int(port), ssl=context)
    version: str | None = writer.get_extra_info("ssl_object").version()
    writer.transport.abort()
    return version


@asynccontextmanager
async def listening(context: ssl.SSLContext) -> AsyncIterator[str]:
    listener = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    async with listener:
        yield f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion:DeprecationWarning")
async def test_tls_before_1_2_is_refused() -> None:
    server = Issuer().credentials()
    lenient = server.tls_context(server_side=True)
    lenient.verify_mode = ssl.CERT_NONE
    lenient.set_ciphers("ALL:@SECLEVEL=0")
    async with (
        serving(server.bootstrap_server_credentials(), EverythingServed()) as grpc_address,
        listening(lenient) as relay_address,
    ):
        for address in (grpc_address, relay_address):
            assert await negotiated(address, old_tls(ssl.TLSVersion.TLSv1_2)) == "TLSv1.2"
            with pytest.raises((ssl.SSLError, ConnectionResetError)):
                await negotiated(address, old_tls(ssl.TLSVersion.TLSv1_1))
        lenient.minimum_version = ssl.TLSVersion.TLSv1  # proves that the client can use TLS 1.1
        assert await negotiated(relay_address, old_tls(ssl.TLSVersion.TLSv1_1)) == "TLSv1.1"


async def relay_pair(server: Credentials, client: Credentials, name: str) -> tuple[Any, Any]:
    """Connect two nodes, exchange a byte, and return the ssl objects of both ends.

    The relays for published ports connect in the same way.
    """
    ends: asyncio.Queue[Any] = asyncio.Queue()

    async def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.read(1))
        ends.put_nowait(writer.get_extra_info("ssl_object"))
        await reader.read()
        writer.close()

    listener = await asyncio.start_server(accepted, "127.0.0.1", 0, ssl=server.tls_context(server_side=True))
    try:
        port = listener.sockets[0].getsockname()[1]
        context = client.tls_context(server_side=False)
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, server_hostname=name)
        writer.write(b"?")
        if await reader.read(1) != b"?":
            raise ConnectionResetError("the server has closed the connection")
        near, far = writer.get_extra_info("ssl_object"), await ends.get()
        writer.close()
        return near, far
    finally:
        listener.close()


async def test_relays_identify_each_other_and_their_cluster() -> None:
    issuer = Issuer()
    server, client = issuer.credentials("a" * 25), issuer.credentials("b" * 25, Role.MANAGER)
    near, far = await relay_pair(server, client, "a" * 25)
    assert verified_peer(near, issuer.cluster_id) == server.identity
    assert verified_peer(far, issuer.cluster_id) == client.identity
    with pytest.raises(PermissionDenied, match="another cluster"):
        verified_peer(far, "another")


async def test_relays_refuse_peers_with_a_wrong_certificate() -> None:
    issuer = Issuer()
    server, client = issuer.credentials("a" * 25), issuer.credentials("b" * 25)
    expired = issuer.credentials("a" * 25, now=issuer.now - 30 * DAY, lifetime=DAY)
    for bad_server, bad_client in (
        (server, Issuer().credentials()),
        (Issuer().credentials("a" * 25), client),
        (server, expired),
        (expired, client),
    ):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await relay_pair(bad_server, bad_client, "a" * 25)
    with pytest.raises(ssl.SSLCertVerificationError):
        await relay_pair(server, client, "c" * 25)


def test_peer_without_a_certificate_is_refused() -> None:
    class NoCertificate:
        def getpeercert(self) -> dict[str, str]:
            return {}

    connection: Any = NoCertificate()
    with pytest.raises(Unauthenticated):
        verified_peer(connection, "c" * 25)


def test_file_with_the_key_is_closed_after_use() -> None:
    Issuer().credentials().tls_context(server_side=False)
    assert not [name for name in open_files() if "memfd:" in name]
    with os.fdopen(create_memory_file("certificate")):  # proves that `open_files` finds such a file
        assert [name for name in open_files() if "memfd:" in name]


def open_files() -> list[str]:
    """Return the names of this process's open files. Files that another thread closes meanwhile may be missing."""
    found = []
    for file in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            found.append(os.readlink(f"/proc/self/fd/{file}"))
    return found
