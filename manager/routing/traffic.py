"""Sums the traffic that the routers report to the leader."""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from core.clock import SECOND
from core.model import Service
from core.model.requests import Regression
from core.model.router_messages import RouterTraffic, RouteTraffic
from core.model.traffic import RouteCounts, RouteStatus, RoutingStatus
from core.settings.routes import is_router
from core.settings.service import settings_of
from manager.routing.requests.outages import outage_of
from manager.routing.requests.request_log import RequestLog
from manager.routing.requests.route_logs import RouteLogs, requests_in
from manager.rules.tasks import is_dead, is_live
from manager.state.store import Commit, Store

_RECENT = 60 * SECOND
_BUCKET = 5 * SECOND
_LATEST = 10 * SECOND
LONGEST_LATEST = _LATEST + _BUCKET
"""The age (ns) of the oldest request that a route's latest counts may include."""
REPORT_DELAY = 2 * SECOND
"""The time (ns) within which routers report the end of a request."""
_MAX_COUNT = 2**32
_MAX_HELD_REPORTS = 1000
_OUTLIER_TIME = 10 * SECOND
"""For how long (ns) the report of an outlier is valid."""


class HoldReport(NamedTuple):
    """The requests during a planned stop that a router has reported at one time (ns)."""

    at: int
    held: int
    failures: int


class ServiceTraffic(NamedTuple):
    stable: RouteCounts = RouteCounts()
    canary: RouteCounts = RouteCounts()
    refusing: frozenset[str] = frozenset()
    """The ids of the tasks that refuse a router's connections now."""
    logs: Mapping[str, RequestLog] = frozendict()
    """By the keys of the service's routes."""
    holds: Sequence[HoldReport] = ()
    """The latest ones."""

    def holds_since(self, time: int) -> list[HoldReport]:
        return [report for report in self.holds if report.at >= time]


Traffic = Callable[[str], ServiceTraffic]
"""Returns the sums of a service's requests. They never decrease, but each leader has its own."""


@dataclass(slots=True)
class _RouteRow:
    port: int
    total: RouteCounts = field(default_factory=RouteCounts)
    buckets: deque[tuple[int, RouteCounts]] = field(default_factory=lambda: deque(maxlen=_RECENT // _BUCKET + 1))
    """The counts of recent periods, each with its start time."""
    refusing: dict[tuple[str, bool], frozenset[str]] = field(default_factory=dict)
    """Maps (node id, is canary) to the task ids in the last report."""
    outage: Regression | None = None
    judged_at: int = 0

    def count(self, counts: RouteCounts, now: int) -> None:
        self.total += counts
        start = now - now % _BUCKET
        if self.buckets and self.buckets[-1][0] == start:
            counts += self.buckets.pop()[1]
        self.buckets.append((start, counts))

    def current_outage(self, log: RequestLog, changed_at: int, now: int) -> Regression | None:
        """Judge the requests at most once in a period, because this can take milliseconds."""
        if abs(now - self.judged_at) >= _BUCKET:
            self.outage = outage_of(log, changed_at, now)
            self.judged_at = now
        return self.outage

    def since(self, time: int) -> RouteCounts:
        return sum((counts for start, counts in self.buckets if start + _BUCKET > time), RouteCounts())


@dataclass(slots=True)
class _ServiceRow:
    routes: dict[str, _RouteRow] = field(default_factory=dict)
    totals: ServiceTraffic = field(default_factory=ServiceTraffic)
    changed_at: int = 0
    outliers: dict[str, int] = field(default_factory=dict)
    """Maps task ids to the times of their last reports."""

    def current_outliers(self, now: int) -> dict[str, int]:
        return {task_id: time for task_id, time in self.outliers.items() if now < time + _OUTLIER_TIME}


class TrafficTable:
    """Has one row for each existing route, so its size does not depend on what nodes report.

    A manager keeps its totals when it loses the leadership. So they never decrease, and the totals of all managers add
    up to the cluster's.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._logs = RouteLogs(store)
        self._services: dict[str, _ServiceRow] = {}
        for service in store.services():
            self._follow(service.id)
        store.watch(self._take)

    def add(self, node_id: str, traffic: RouterTraffic, now: int) -> None:
        """Add a node's report. Ignore it if the node runs no router, and ignore routes that do not exist."""
        if not self._runs_router(node_id):
            return
        self._add_sums(node_id, traffic.routes, now)
        for service_id, key, requests in requests_in(traffic, now):
            if (service := self._services.get(service_id)) and (log := service.totals.logs.get(key)):
                log.add(requests, now)
        for task in filter(None, map(self._store.task, traffic.outliers)):
            if service := self._services.get(task.service_id):
                service.outliers = service.current_outliers(now) | {task.id: now}

    def _add_sums(self, node_id: str, reports: Iterable[RouteTraffic], now: int) -> None:
        for report in reports:
            service = self._services.get(report.service_id)
            row = service.routes.get(report.route_key) if service is not None else None
            if service is None or row is None:
                continue
            counts = _counts_of(report)
            row.count(counts, now)
            if report.is_canary:
                service.totals = service.totals._replace(canary=service.totals.canary + counts)
            else:
                service.totals = service.totals._replace(stable=service.totals.stable + counts)
            if report.held > 0 or report.hold_failures > 0:
                hold = HoldReport(now, min(report.held, _MAX_COUNT), min(report.hold_failures, _MAX_COUNT))
                service.totals = service.totals._replace(holds=(*service.totals.holds[1 - _MAX_HELD_REPORTS :], hold))
            row.refusing.pop((node_id, report.is_canary), None)
            if refusing := self._live_tasks(report.service_id, report.refusing):
                row.refusing = {key: ids for key, ids in row.refusing.items() if self._runs_router(key[0])}
                row.refusing[node_id, report.is_canary] = refusing

    def totals(self, service_id: str) -> ServiceTraffic:
        """Return the sums over all routes of a service. They never decrease while the service exists."""
        service = self._services.get(service_id)
        if service is None:
            return ServiceTraffic()
        return service.totals._replace(
            refusing=frozenset().union(*(self._refusing(service_id, row) for row in service.routes.values()))
        )

    def route_totals(self) -> Iterator[tuple[str, str, RouteCounts]]:
        """Yield the service id, the key and the sums of each route, also if it has had no requests."""
        for service_id, service in self._services.items():
            for key, row in service.routes.items():
                yield service_id, key, row.total

    def status(self, service_ids: Collection[str], pending: Collection[str], now: int) -> RoutingStatus:
        """Return the status of the routes of these services; without ids, of all services.

        `pending` has the ids of the services whose routes the routers have not confirmed.
        """
        known = [service_id for service_id in service_ids or self._services if service_id in self._services]
        routes = tuple(status for service_id in known for status in self._routes(service_id, now))
        return RoutingStatus(routes, tuple(service_id for service_id in known if service_id in pending))

    def _routes(self, service_id: str, now: int) -> Iterator[RouteStatus]:
        service = self._services[service_id]
        outliers = tuple(sorted(service.current_outliers(now)))
        for key, row in service.routes.items():
            refusing = tuple(sorted(self._refusing(service_id, row)))
            outage = row.current_outage(service.totals.logs[key], service.changed_at, now)
            recent = row.since(now - _RECENT)
            if refusing or outliers or outage or recent != RouteCounts():
                yield RouteStatus(service_id, key, recent, refusing, row.since(now - _LATEST), outliers, outage)

    def _refusing(self, service_id: str, row: _RouteRow) -> frozenset[str]:
        reported = (task for (node, _), ids in row.refusing.items() if self._runs_router(node) for task in ids)
        return self._live_tasks(service_id, reported)

    def _runs_router(self, node_id: str) -> bool:
        return any(is_router(task) and not is_dead(task) for task in self._store.tasks_of_node(node_id))

    def _live_tasks(self, service_id: str, task_ids: Iterable[str]) -> frozenset[str]:
        tasks = filter(None, map(self._store.task, task_ids))
        return frozenset(task.id for task in tasks if task.service_id == service_id and is_live(task))

    def _take(self, commit: Commit) -> None:
        changed = {event.object.id for event in commit.events if isinstance(event.object, Service)}
        if commit.step:
            self._forget_times()
        if commit.restored or commit.step:
            changed.update(self._services, (service.id for service in self._store.services()))
        for service_id in changed:
            self._follow(service_id)

    def _forget_times(self) -> None:
        """Keep only the totals after a step of the clock. A new leader has no more either."""
        self._logs = RouteLogs(self._store)
        for service in self._services.values():
            service.outliers = {}
            service.totals = service.totals._replace(holds=())
            for row in service.routes.values():
                row.buckets.clear()

    def _follow(self, service_id: str) -> None:
        """Add and remove rows, so that they match the service's routes."""
        service = self._store.service(service_id)
        if service is None:
            self._services.pop(service_id, None)
        elif (routes := settings_of(service.spec).routes) or service_id in self._services:
            known = self._services.setdefault(service_id, _ServiceRow())
            known.routes = {route.key: known.routes.get(route.key) or _RouteRow(route.port) for route in routes}
            known.changed_at = service.meta.updated_at
            known.totals = known.totals._replace(logs=self._logs.of_service(service))
            for route in routes:
                row = known.routes[route.key]
                if row.port != route.port:
                    row.port, row.refusing = route.port, {}


def _counts_of(report: RouteTraffic) -> RouteCounts:
    """Return the report's counts within limits, so that totals neither decrease nor overflow a message."""
    numbers = (report.requests, report.client_errors, report.server_errors, report.failed_connections, report.aborts)
    requests, client_errors, server_errors, failed, aborts = (min(max(0, number), _MAX_COUNT) for number in numbers)
    seconds = requests * max(0, report.latency) / SECOND
    return RouteCounts(requests, client_errors, server_errors, failed, seconds, aborts)
