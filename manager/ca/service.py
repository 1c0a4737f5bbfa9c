"""The CA's gRPC services.

Their servers need an AccessInterceptor. It checks the callers, and converts exceptions to gRPC statuses.
"""

from collections import OrderedDict
from urllib.parse import unquote

import grpc

from core.clock import SECOND, Clock
from core.errors import PermissionDenied, ResourceExhausted
from core.formats import FORMAT
from core.logs import logger
from core.transport.client_addresses import source_of_address
from identity.access import AccessInterceptor, Context, peer_identity
from identity.channels import BOOTSTRAP_SERVER_OPTIONS
from identity.model import NodeIdentity
from manager.ca.authority import Authority
from proto import ca_pb2 as pb
from proto.access_pb2 import Access
from proto.ca_pb2_grpc import BootstrapServicer, NodeCAServicer, add_BootstrapServicer_to_server

log = logger("manager.ca")

_RATE = 10.0
_BURST = 100
_CONCURRENT = 64


class RateLimit:
    """A token bucket for each source: allows `burst` requests at once, and then `rate` requests per second.

    At most `sources` buckets are stored. The least recently used one is dropped first.
    """

    def __init__(self, rate: float, burst: int, sources: int = 4096) -> None:
        self._rate = rate
        self._burst = float(burst)
        self._sources = sources
        self._buckets: OrderedDict[str, tuple[float, int]] = OrderedDict()

    def allows(self, source: str, now: int) -> bool:
        """Count a request from `source` at the time `now` (ns), and return whether it is within the limit."""
        left, since = self._buckets.pop(source, (self._burst, now))
        left = min(self._burst, left + max(0, now - since) / SECOND * self._rate)
        allowed = left >= 1
        self._buckets[source] = (left - 1 if allowed else left, now)
        if len(self._buckets) > self._sources:
            self._buckets.popitem(last=False)
        return allowed


class BootstrapService(BootstrapServicer):
    """The service for nodes without a valid certificate, such as joining ones."""

    def __init__(self, authority: Authority, clock: Clock, limit: RateLimit | None = None) -> None:
        self._authority = authority
        self._clock = clock
        self._limit = limit or RateLimit(_RATE, _BURST)

    async def GetRootCA(self, request: pb.GetRootCARequest, context: Context) -> pb.GetRootCAResponse:
        self._count(context)
        authority = self._authority
        return pb.GetRootCAResponse(
            cert=authority.root, now=self._clock.now(), data_path_port=authority.data_path_port, format=FORMAT
        )

    async def IssueCertificate(
        self, request: pb.IssueCertificateRequest, context: Context
    ) -> pb.IssueCertificateResponse:
        source = self._count(context)
        try:
            return await self._authority.join(request)
        except PermissionDenied as error:
            log.warning("join refused", source=source, reason=error.message)
            raise

    async def ReplaceCertificate(
        self, request: pb.ReplaceCertificateRequest, context: Context
    ) -> pb.IssueCertificateResponse:
        source = self._count(context)
        try:
            return await self._authority.replace_invalid(request)
        except PermissionDenied as error:
            log.warning("renewal refused", source=source, reason=error.message)
            raise

    def _count(self, context: Context) -> str:
        source = source_of(context.peer())
        if not self._limit.allows(source, self._clock.now()):
            raise ResourceExhausted("too many requests from this address; try again in a few seconds")
        return source


class NodeCAService(NodeCAServicer):
    """The service for nodes that have a certificate."""

    def __init__(self, authority: Authority) -> None:
        self._authority = authority

    async def RenewCertificate(
        self, request: pb.RenewCertificateRequest, context: Context
    ) -> pb.IssueCertificateResponse:
        return await self._authority.renew(peer_identity(context).node_id, request.csr)

    async def ForwardIssue(self, request: pb.IssueCertificateRequest, context: Context) -> pb.IssueCertificateResponse:
        return await self._authority.issue(request)


def bootstrap_server(authority: Authority, clock: Clock) -> grpc.aio.Server:
    """Return a server for joining nodes only. The caller adds a TLS port that requires no client certificate."""
    server = grpc.aio.server(
        interceptors=[AccessInterceptor(_refuse_all, clock)],
        options=list(BOOTSTRAP_SERVER_OPTIONS),
        maximum_concurrent_rpcs=_CONCURRENT,
    )
    add_BootstrapServicer_to_server(BootstrapService(authority, clock), server)
    return server


def _refuse_all(identity: NodeIdentity, access: Access.ValueType) -> None:
    """Refuse every call that needs a certificate. For methods with the option ANYONE, this function is not called."""
    raise PermissionDenied("this port only admits new nodes")


def source_of(peer: str) -> str:
    """Return the source of a gRPC peer such as `ipv4:192.0.2.1:40000` or `ipv6:%5B2001:db8::1%5D:40000`."""
    return source_of_address(unquote(peer).partition(":")[2].rpartition(":")[0].strip("[]")) or peer
