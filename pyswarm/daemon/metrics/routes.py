"""The metrics of routes and of their certificates."""

from collections.abc import Iterable, Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.clock import SECOND
from core.model import Certificate, Service
from core.model.traffic import RouteCounts, RoutingStatus
from core.settings.labels import STACK
from manager.diagnosis import Code, RouteCheck
from manager.routing.certificates.choice import expires_soon
from manager.state.store import View

_LABELS = ("route", "service_name", "stack")
_COUNTERS = {
    "requests": "Requests that the routers have answered",
    "client_errors": "Responses with a 4xx status",
    "server_errors": "Responses with a 5xx status, including those of the routers",
    "failed_connections": "Failed attempts to connect to a task",
}
_HELP = {
    "expiry_timestamp_seconds": "When the certificate expires; absent until it is issued",
    "expires_soon": "Whether the certificate has expired, or has less than 14 days and a sixth of its lifetime left",
    "failing": "Whether the last attempt to issue, renew or read the certificate has failed",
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
            (_labels(service, route.key), {finding.code for finding in findings})
            for service in view.services()
            for route, findings in check.of_routes(service)
        ]

    def collect(self) -> Iterator[Metric]:
        text = "1 if the route has a router, a valid certificate and a healthy task that accepts connections, else 0"
        up = GaugeMetricFamily("swarm_route_up", text, labels=_LABELS)
        text = "1 if the route shows the maintenance page, else 0"
        maintenance = GaugeMetricFamily("swarm_route_maintenance", text, labels=_LABELS)
        for labels, codes in self._rows:
            up.add_metric(labels, Code.ROUTE in codes)  # a route whose last change is pending answers too
            maintenance.add_metric(labels, Code.MAINTENANCE in codes)
        yield from (up, maintenance)


def _labels(service: Service, key: str) -> tuple[str, str, str]:
    return key, service.spec.name, service.spec.labels.get(STACK, "")


def certificate_metrics(view: View, now: int) -> Iterator[Metric]:
    expiry, soon, failing = (
        GaugeMetricFamily(f"swarm_route_certificate_{name}", text, labels=["certificate", "issuer"])
        for name, text in _HELP.items()
    )
    for certificate in view.all(Certificate):
        if certificate.is_used:
            labels = [certificate.spec.name, certificate.spec.issuer]
            failing.add_metric(labels, bool(certificate.error))
            if certificate.chain:
                expiry.add_metric(labels, certificate.not_after // SECOND)
                soon.add_metric(labels, expires_soon(certificate, now))
    yield from (expiry, soon, failing)
