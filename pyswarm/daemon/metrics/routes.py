"""The metrics of routes."""

from collections.abc import Iterable, Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.labels import STACK
from core.model import Service
from core.model.traffic import RouteCounts, RoutingStatus
from manager.diagnosis import Code, RouteCheck
from manager.store import View

_LABELS = ("route", "service_name", "stack")
_COUNTERS = {
    "requests": "Requests that the routers have answered",
    "client_errors": "Responses with a 4xx status",
    "server_errors": "Responses with a 5xx status, including those of the routers",
    "failed_connections": "Failed attempts to connect to a task",
}


class TrafficCollector(Collector):
    """The counts that this manager has received as the leader, since its start.

    Each manager exports each route from the beginning. So a change of the leader resets no counter, and `rate` misses
    no first value. The constructor reads `view`. `collect` does not, so it may run in another thread.
    """

    def __init__(self, view: View, totals: Iterable[tuple[str, str, RouteCounts]]) -> None:
        self._rows = [
            (_labels(service, key), counts)
            for service_id, key, counts in totals
            if (service := view.service(service_id))
        ]

    def collect(self) -> Iterator[Metric]:
        for name, text in _COUNTERS.items():
            family = CounterMetricFamily(f"swarm_route_{name}", text, labels=_LABELS)
            for labels, counts in self._rows:
                family.add_metric(labels, getattr(counts, name))
            yield family
        text = "Sum of the response times; divide it by the requests for the mean"
        family = CounterMetricFamily("swarm_route_response_seconds", text, labels=_LABELS)
        for labels, counts in self._rows:
            family.add_metric(labels, counts.seconds)
        yield family


class RouteCollector(Collector):
    """Whether routes answer; only for the leader. Like TrafficCollector, it reads `view` only in its constructor."""

    def __init__(self, view: View, routing: RoutingStatus, now: int) -> None:
        check = RouteCheck(view, routing, now)
        self._rows = [
            # A route whose last change is pending answers too.
            (_labels(service, route.key), any(finding.code is Code.ROUTE for finding in findings))
            for service in view.services()
            for route, findings in check.of_routes(service)
        ]

    def collect(self) -> Iterator[Metric]:
        text = "1 if the route has a router, a valid certificate and a healthy task that accepts connections, else 0"
        up = GaugeMetricFamily("swarm_route_up", text, labels=_LABELS)
        for labels, is_up in self._rows:
            up.add_metric(labels, is_up)
        yield up


def _labels(service: Service, key: str) -> tuple[str, str, str]:
    return key, service.spec.name, service.spec.labels.get(STACK, "")
