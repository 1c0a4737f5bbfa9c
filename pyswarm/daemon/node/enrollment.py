"""Joins a cluster: fetches its root certificate, compares it with the token, and only then sends the token.

gRPC connects only to servers with a trusted certificate. So the node first reads the server's certificate without
gRPC. Then the node trusts only this certificate while it fetches the root certificate over gRPC.
"""

import asyncio
import hmac
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from datetime import UTC, datetime

import grpc

from core.clock import SECOND, Clock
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
from core.host_port import HostPort, parse_host_port
from core.late_imports import import_late
from core.logs import logger
from core.model import Availability
from core.ports import JOINING_OFFSET
from core.transport.rpc import error_of
from identity.certificates import load_certificate, validity_of
from identity.channels import secure_channel
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import MANAGER_NAME
from identity.root import issued_at, root_digest
from identity.tokens import JoinToken, parse_token
from proto import ca_pb2 as pb
from proto.ca_pb2_grpc import BootstrapStub
from pyswarm.daemon.node.addresses import bootstrap_address
lazy from manager.control.api import LeaderApi
lazy from manager.control.remote import RemoteControl

TIMEOUT = 20.0
"""The time limit for each manager in seconds."""
_RETRY = 0.5
_MAX_ANSWER = 64 << 10
_WRONG_DATES = (9, 10)
"""OpenSSL's codes for a certificate that is not valid yet, and for one that has expired."""


log = logger("node")


class _Busy(Unavailable):
    """The manager has refused a request, because it limits the rate and the number of joins."""

    def __init__(self, address: str) -> None:
        super().__init__(
            f"{_describe_address(address)} gets too many requests: try again, and join fewer nodes at the same time "
            "through one address"
        )


class OtherVersion(FailedPrecondition):
    """The manager runs another version of pyswarm than this node."""


async def join(
    managers: Sequence[str],
    token: str,
    availability: Availability,
    clock: Clock,
    timeout: float = TIMEOUT,
    timeout_factor: int = 1,
    check_port: Callable[[int], None] = lambda _: None,
    own_addresses: pb.JoiningAddresses | None = None,
) -> Credentials:
    """Return the credentials of a new node, issued by the first of `managers` (host:port) that answers.

    `clock` is the wall clock. `timeout` is the time limit for each manager in seconds. `timeout_factor`
    multiplies all time limits. `check_port` gets the cluster's UDP port (0 if unknown), and may refuse the join.
    The leader refuses unsuitable `own_addresses` with FailedPrecondition.

    Raises InvalidArgument for a malformed token or address, and PermissionDenied for a rotated token or the token of
    another cluster. Raises FailedPrecondition if the clocks differ too much, and Unavailable or DeadlineExceeded if no
    manager answers, or all get too many requests.
    """
    parsed = parse_token(token.strip())
    addresses = [bootstrap_address(manager) for manager in managers]
    if not addresses:
        raise InvalidArgument("no manager to join was given: add its address as host:port")
    request = pb.IssueCertificateRequest(token=token.strip(), availability=availability, addresses=own_addresses)
    for address in addresses[:-1]:
        try:
            return await _join_at(address, request, parsed, clock, timeout, timeout_factor, check_port)
        except Unavailable, DeadlineExceeded:
            continue
    return await _join_at(addresses[-1], request, parsed, clock, timeout, timeout_factor, check_port)


async def withdraw(managers: Sequence[str], credentials: Credentials) -> None:
    """Remove this node from the cluster again, because it cannot run as a manager. Failures are only logged."""
    asked = list(managers)
    for manager in asked:
        try:
            await _remove_node(manager, credentials)
            return
        except NotLeader as error:
            if error.leader and error.leader not in asked:
                asked.append(error.leader)
        except PyswarmError as error:
            log.warning(
                "cannot remove this node from the cluster after its failed join",
                node=credentials.identity.node_id,
                manager=manager,
                reason=error.message,
            )


async def _remove_node(manager: str, credentials: Credentials) -> None:
    await import_late("manager.control.remote")
    async with credentials.channel(manager, MANAGER_NAME) as channel:
        await RemoteControl(channel, manager).call(LeaderApi.remove_node, credentials.identity.node_id, force=True)


async def _join_at(
    address: str,
    request: pb.IssueCertificateRequest,
    parsed: JoinToken,
    clock: Clock,
    timeout: float,
    timeout_factor: int,
    check_port: Callable[[int], None],
) -> Credentials:
    unavailable: list[Unavailable] = []
    timeout *= timeout_factor
    try:
        async with asyncio.timeout(timeout):
            response = await _get_root(address, clock, unavailable, timeout_factor)
            root = response.cert
            _check_root(address, root, parsed)
            await check_certificate_chain(address, root)
            _check_version(address, response)
            check_port(response.data_path_port)
            credentials = await _request_certificate(address, root, request, unavailable, timeout_factor)
    except TimeoutError:
        if unavailable:
            raise unavailable[-1] from None
        raise DeadlineExceeded(
            f"{_describe_address(address)} did not answer within {timeout:g} s: check the address, "
            "that the manager runs, and that no firewall drops the packets to these two TCP ports"
        ) from None
    _check_issued(credentials, clock.now())
    return credentials


def _check_version(address: str, response: pb.GetRootCAResponse) -> None:
    if response.format != FORMAT:
        relation = "an earlier" if response.format < FORMAT else "a later"
        raise OtherVersion(
            f"{_describe_address(address)} runs {relation} version of pyswarm than this node, and a cluster has only "
            "one: upgrade the older of the two (see `pyswarm node upgrade`), and join again"
        )


def _check_issued(credentials: Credentials, now: int) -> None:
    """Raise FailedPrecondition for a certificate with which the node would be locked out once the clocks are right."""
    if credentials.expires_at <= now:
        raise FailedPrecondition(
            f"this node's clock shows {show_date(now)}, but the leader's shows "
            f"{show_date(issued_at(credentials.bundle.certificate))}: correct the clock that is wrong, run "
            f"`pyswarm node rm {credentials.identity.node_id}` on a manager, and join again"
        )


async def _repeat[T](call: Callable[[], Awaitable[T]], kind: type[Unavailable], errors: list[Unavailable]) -> T:
    """Return the result of `call`. Repeat the call after each error of `kind`, and append the error to `errors`."""
    while True:
        try:
            return await call()
        except kind as error:
            errors.append(error)
        await asyncio.sleep(_RETRY)


async def clock_difference(manager: str, clock: Clock) -> int:
    """Return how many nanoseconds the clock of `manager` (host:port) is ahead of `clock`.

    Return 0 if the manager's time is between the start and the end of the request.

    Raises the errors of `join`, among them FailedPrecondition if this clock is outside the validity of the manager's
    certificate, and OtherVersion.
    """
    before = clock.now()
    try:
        async with asyncio.timeout(TIMEOUT):
            response = await _get_root(bootstrap_address(manager), clock, [])
    except TimeoutError:
        raise DeadlineExceeded(f"{manager} did not answer within {TIMEOUT:g} s") from None
    _check_version(bootstrap_address(manager), response)
    return response.now - min(max(response.now, before), clock.now())


async def _get_root(
    address: str, clock: Clock, unavailable: list[Unavailable], timeout_factor: int = 1
) -> pb.GetRootCAResponse:
    """Return the server's response with its unverified root certificate (PEM).

    Repeat the request if the server has renewed its certificate since `_read_certificate`.
    """
    certificate = await _read_certificate(address)
    while True:
        _check_dates(address, certificate, clock.now())
        try:
            return await _fetch_root(address, certificate, unavailable, timeout_factor)
        except Unavailable:
            before, certificate = certificate, await _read_certificate(address)
            if certificate == before:
                raise


def _check_dates(address: str, certificate: bytes, now: int) -> None:
    begins, expires = validity_of(load_certificate(certificate))
    if not begins <= now < expires:
        raise FailedPrecondition(
            f"the certificate of {address} is valid from {show_date(begins)} to {show_date(expires)}, but this "
            f"node's clock shows {show_date(now)}: correct the clock that is wrong"
        )


def _check_root(address: str, root: bytes, token: JoinToken) -> None:
    if not hmac.compare_digest(root_digest(root), token.digest):
        raise PermissionDenied(
            f"the token does not match the root certificate of the cluster at {address}: the token is "
            "for another cluster, or is older than this root certificate. The token was not sent. Check the address, "
            "or get a new token with `pyswarm join-token` on a manager of the cluster that this node is to join"
        )


async def check_certificate_chain(address: str, root: bytes) -> None:
    """Raise PermissionDenied unless the server's certificate chain leads to `root`."""
    target = parse_host_port(address)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["h2"])
    context.load_verify_locations(cadata=root.decode())
    context.check_hostname = False  # `_request_certificate` checks later that the server is a manager
    try:
        _, writer = await asyncio.open_connection(target.host, target.port, ssl=context)
    except ssl.SSLCertVerificationError as error:
        if error.verify_code in _WRONG_DATES:
            raise Unavailable(
                f"the certificate of {address} or its root is not valid by this node's clock: correct the clock that "
                "is wrong, and see `pyswarm info` on the manager"
            ) from None
        raise PermissionDenied(
            f"the certificate of {address} was not issued by the token's cluster: another host may be intercepting "
            "the connection. The token was not sent. Check the address and the network before you try again"
        ) from None
    except TimeoutError:  # `_join_at` reports it
        raise
    except OSError as error:
        raise Unavailable(f"cannot reach {_describe_address(address)}: {error.strerror or error}") from None
    writer.transport.abort()


async def _fetch_root(
    address: str, certificate: bytes, unavailable: list[Unavailable], timeout_factor: int
) -> pb.GetRootCAResponse:
    """Request the root certificate. Repeat the request while the manager is busy, and append these errors to
    `unavailable`."""

    async def fetch() -> pb.GetRootCAResponse:
        try:
            return await BootstrapStub(channel).GetRootCA(pb.GetRootCARequest())
        except grpc.aio.AioRpcError as failure:
            error = error_of(failure)
        if isinstance(error, ResourceExhausted):
            raise _Busy(address)
        raise Unavailable(f"{address} is not a manager of a pyswarm cluster: {error.message}")

    async with _channel(address, certificate, timeout_factor) as channel:
        return await _repeat(fetch, _Busy, unavailable)


async def _read_certificate(address: str) -> bytes:
    """Return the server's unverified certificate (PEM)."""
    target = parse_host_port(address)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    try:
        _, writer = await asyncio.open_connection(target.host, target.port, ssl=context)
    except socket.gaierror:
        raise InvalidArgument(f"cannot find the host {target.host!r}: check its name, or give its address") from None
    except ConnectionRefusedError:
        raise Unavailable(
            f"nothing listens on {_describe_address(address)}: check the address, and that the node there is a "
            "manager of a cluster. `pyswarm join-token worker` on a manager prints the address and port"
        ) from None
    except ssl.SSLError:
        raise Unavailable(f"the server on {_describe_address(address)} is not a manager of a pyswarm cluster") from None
    except TimeoutError:  # `_join_at` reports it
        raise
    except OSError as error:
        raise Unavailable(f"cannot reach {_describe_address(address)}: {error.strerror or error}") from None
    certificate: bytes | None = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    if certificate is None:
        raise Unavailable(f"the server on {_describe_address(address)} is not a manager of a pyswarm cluster")
    return ssl.DER_cert_to_PEM_cert(certificate).encode()


async def _request_certificate(
    address: str,
    root: bytes,
    request: pb.IssueCertificateRequest,
    unavailable: list[Unavailable],
    timeout_factor: int,
) -> Credentials:
    """Request a certificate. Repeat the request after each Unavailable error, and append the error to `unavailable`."""
    key, request.csr = new_key_and_csr()

    async def issue() -> pb.IssueCertificateResponse:
        try:
            return await BootstrapStub(channel).IssueCertificate(request)
        except grpc.aio.AioRpcError as failure:
            error = error_of(failure)
            raise (_Busy(address) if isinstance(error, ResourceExhausted) else error) from None

    async with _channel(address, root, timeout_factor) as channel:
        response = await _repeat(issue, Unavailable, unavailable)
    if not response.root.startswith(root):  # during a root rotation, the new root follows the old one
        raise PermissionDenied(f"{address} answered with a root certificate that does not match the token")
    return Credentials(key, bytes(response.certificate), bytes(response.root))


def _channel(address: str, trusted: bytes, timeout_factor: int) -> grpc.aio.Channel:
    return secure_channel(
        address,
        MANAGER_NAME,
        grpc.ssl_channel_credentials(trusted),
        [("grpc.max_receive_message_length", _MAX_ANSWER)],
        timeout_factor,
    )


def _describe_address(bootstrap: str) -> str:
    """Return `bootstrap` together with the manager's address, because users know only the manager's address."""
    own = parse_host_port(bootstrap)
    manager = HostPort(own.host, own.port - JOINING_OFFSET)
    return f"{bootstrap} (where the manager at {manager} accepts new nodes)"


def show_date(nanoseconds: int) -> str:
    return datetime.fromtimestamp(nanoseconds // SECOND, UTC).strftime("%Y-%m-%d %H:%M UTC")
