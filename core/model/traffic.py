"""The requests that routers have forwarded. The leader sums them in memory, and they are never stored."""

from dataclasses import dataclass

from core.model.requests import Regression


@dataclass(frozen=True, slots=True)
class RouteCounts:
    requests: int = 0
    client_errors: int = 0
    """Responses with a 4xx status."""
    server_errors: int = 0
    """Responses with a 5xx status, including those of the router itself."""
    failed_connections: int = 0
    """Failed attempts to connect to a task, also if another task has then served the request."""
    seconds: float = 0.0
    """The sum of the requests' latencies."""
    aborts: int = 0
    """Requests whose client has left before the end of the response. `requests` has those whose response had begun."""

    @property
    def mostly_fail(self) -> bool:
        return 2 * self.server_errors > self.requests

    def __add__(self, other: RouteCounts) -> RouteCounts:
        return self._combined(other, 1)

    def __sub__(self, other: RouteCounts) -> RouteCounts:
        return self._combined(other, -1)

    def _combined(self, other: RouteCounts, sign: int) -> RouteCounts:
        return RouteCounts(
            self.requests + sign * other.requests,
            self.client_errors + sign * other.client_errors,
            self.server_errors + sign * other.server_errors,
            self.failed_connections + sign * other.failed_connections,
            self.seconds + sign * other.seconds,
            self.aborts + sign * other.aborts,
        )


@dataclass(frozen=True, slots=True)
class RouteStatus:
    """The traffic of a route, summed over all routers."""

    service_id: str = ""
    route_key: str = ""
    recent: RouteCounts = RouteCounts()
    """The counts of the last minute."""
    refusing: tuple[str, ...] = ()
    """The ids of the tasks that refuse a router's connections."""
    latest: RouteCounts = RouteCounts()
    """The counts of the last ten seconds."""
    outliers: tuple[str, ...] = ()
    """The ids of the tasks that a router avoids, because they do clearly worse than the others."""
    outage: Regression | None = None
    """Set if most requests of the last minute have failed. It has no path."""


@dataclass(frozen=True, slots=True)
class RoutingStatus:
    routes: tuple[RouteStatus, ...] = ()
    """Only the routes with recent requests or with problems."""
    pending: tuple[str, ...] = ()
    """The ids of the services whose current routes the routers have not confirmed yet."""


NO_REPORTS = RoutingStatus()
