"""The messages between the leader and the nodes that run a router."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from core.model.requests import RouteSample
from core.model.routes import Maintenance, Route

HOLD_ERROR = "hold"
"""The id of the `RouteError` of a router that cannot hold requests."""


@dataclass(frozen=True, slots=True)
class RouterSettings:
    http_port: int = 0
    """The published port, as clients see it."""
    https_port: int = 0
    tls: bool = False
    """False if the router serves only HTTP."""
    trusted_proxies: tuple[str, ...] = ()
    """The subnets of the clients whose X-Forwarded headers are kept."""
    acme_thumbprint: str = ""
    """Part of the response to an HTTP-01 challenge; empty without an ACME account."""
    access_log: bool = False
    gateway: str = ""
    """The gateway's HOST:PORT, to which requests for its host name are redirected."""
    proxy_protocol_from: tuple[str, ...] = ()
    """The subnets of the clients that send a header of the PROXY protocol."""


@dataclass(frozen=True, slots=True)
class RouteServer:
    """A running and healthy task of a service with routes."""

    task_id: str = ""
    address: str = ""
    """The task's IPv4 address in the ingress network, without prefix length."""
    is_canary: bool = False
    ports: frozendict[str, int] = frozendict()
    """Maps route keys to ports, where a task of the previous spec differs from the route. Use `port_for`."""

    def port_for(self, route: Route) -> int:
        """Return the port on which the task serves `route`; 0 if it does not serve the route."""
        return self.ports.get(route.key, route.port)


@dataclass(frozen=True, slots=True)
class Fallback:
    """The tasks of a release's other version. They get the requests for assets to which the servers respond 404."""

    routes: tuple[Route, ...] = ()
    """In a rename, another service of the stack serves the routes with these keys."""
    servers: tuple[RouteServer, ...] = ()


@dataclass(frozen=True, slots=True)
class RoutedService:
    id: str = ""
    name: str = ""
    routes: tuple[Route, ...] = ()
    servers: tuple[RouteServer, ...] = ()
    """Sorted by task id."""
    canary_share: int = 0
    """The percentage of requests for all canary servers together."""
    passwords: frozendict[str, str] = field(default=frozendict(), repr=False)
    """Maps the routes' `password` to htpasswd lines. A route without an entry accepts no one."""
    fallback: Fallback | None = None
    maintenance: Maintenance | None = None
    ends_streams: bool = False
    """Whether a task that leaves `servers` loses its endless streams."""
    avoids_outliers: bool = False
    """Whether a task that does clearly worse than the others gets no new clients for a while."""
    pages: frozendict[str, str] = field(default=frozendict(), repr=False)
    """Maps the routes' `page` to HTML. A route without an entry has the router's own pages."""
    stopped_task_id: str = ""
    """Set while requests wait for the successor of this task."""


@dataclass(frozen=True, slots=True)
class RouteCertificate:
    id: str = ""
    """The id of a Certificate or a Secret. A renewal changes `pem`, but may keep the id."""
    hosts: tuple[str, ...] = ()
    """The host names for which it is served, whichever other names it contains."""
    pem: bytes = field(default=b"", repr=False)
    """The private key and the chain."""


@dataclass(frozen=True, slots=True)
class RouterState:
    """Everything that a router serves. Services and certificates are sorted by id."""

    version: int = 0
    """An index of the Raft log."""
    settings: RouterSettings = field(default_factory=RouterSettings)
    services: tuple[RoutedService, ...] = ()
    certificates: tuple[RouteCertificate, ...] = ()


@dataclass(frozen=True, slots=True)
class RouterChange:
    """The changes of the router state since the last version that the node has received."""

    version: int = 0
    complete: bool = False
    """Whether the node first discards its copy of the state."""
    settings: RouterSettings | None = None
    services: tuple[RoutedService, ...] = ()
    certificates: tuple[RouteCertificate, ...] = ()
    removed: tuple[str, ...] = ()
    """The ids of services and certificates."""
    more: bool = False
    """Whether the next change continues this one. Both are applied together."""


@dataclass(frozen=True, slots=True)
class RouteError:
    id: str = ""
    """The id of a service or a certificate, or HOLD_ERROR; empty if the error concerns the whole router."""
    message: str = ""


@dataclass(frozen=True, slots=True)
class RouterAck:
    """Confirms that new requests use this version, except for the services and certificates in `errors`."""

    version: int = 0
    errors: tuple[RouteError, ...] = ()
    draining: tuple[str, ...] = ()
    """The ids of tasks that are no longer servers, but still have requests in flight."""


@dataclass(frozen=True, slots=True)
class RouteTraffic:
    """The increase of one route's counters since the last report, for either its canary servers or the others."""

    service_id: str = ""
    route_key: str = ""
    is_canary: bool = False
    requests: int = 0
    client_errors: int = 0
    """Responses with a status of 4xx."""
    server_errors: int = 0
    """Responses with a status of 5xx, including those of the router itself."""
    failed_connections: int = 0
    """Failed attempts to connect to a server, also if another server has then served the request."""
    latency: int = 0
    """The mean response time (ns) of recent requests."""
    refusing: tuple[str, ...] = ()
    """The ids of the tasks that refuse connections. It is valid until the next report about the route."""
    aborts: int = 0
    """Requests whose client has left before the end of the response. `requests` has those whose response had begun."""
    broken_off: int = 0
    """Those of `server_errors` that no sample shows as such: the task has closed, and the client got no 5xx status."""
    held: int = 0
    """Requests that have begun to wait for a successor. The other figures include them only after their wait."""
    hold_failures: int = 0
    """Requests that have found no successor: they have waited in vain, or the hold has not admitted them."""


@dataclass(frozen=True, slots=True)
class RouterTraffic:
    routes: tuple[RouteTraffic, ...] = ()
    """Only the routes whose figures have changed."""
    samples: tuple[RouteSample, ...] = ()
    sent_at: int = 0
    """By the clock of the samples."""
    outliers: tuple[str, ...] = ()
    """The ids of the tasks that the router avoids. It repeats them every second."""


class RouterProxy(Protocol):
    """The proxy in this node's router task."""

    async def apply(self, state: RouterState) -> RouterAck:
        """Wait until new requests use `state` or a newer one. A router that starts later begins with the last state."""
        ...

    async def run(self, on_ack: Callable[[RouterAck], None], on_traffic: Callable[[RouterTraffic], None]) -> None:
        """Until cancelled, call `on_ack` for each applied state and each change of its ack, and report the traffic."""
        ...
