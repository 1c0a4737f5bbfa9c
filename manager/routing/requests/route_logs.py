"""Finds the request log of each route, and fills it from the routers' reports."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from sys import intern, maxsize
from weakref import WeakValueDictionary

from core.clock import SECOND
from core.model import ReleasedService, Service
from core.model.requests import LONGEST_PATH, RequestOutcome, SampledRequest
from core.model.router_messages import RouterTraffic
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, Action, State
from core.settings.service import settings_of
from manager.routing.requests.request_log import RequestLog, from_sums
from manager.rules.releases import releases_of, services_of
from manager.state.store import View

_MAX_PER_REPORT = 1000
_SWITCH_BACK = 10 * SECOND
"""For so long (ns) after a revert, routers and connection pools may still reach its version."""


class RouteLogs:
    """The services of a stack share the log of a route, so that it outlasts a rename. Callers keep the logs alive."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._logs: WeakValueDictionary[tuple[str, str], RequestLog] = WeakValueDictionary()

    def of_service(self, service: Service) -> dict[str, RequestLog]:
        """Return the logs by the keys of the service's routes."""
        stack = service.spec.labels.get(STACK, "")
        unproved = partial(_unproved_periods, self._view, stack)
        keys = (route.key for route in settings_of(service.spec).routes)
        return {key: self._logs.setdefault((stack or service.id, key), RequestLog(unproved)) for key in keys}


def requests_in(traffic: RouterTraffic, now: int) -> Iterator[tuple[str, str, Sequence[SampledRequest]]]:
    """Yield service ids, route keys and requests, with times by the leader's clock."""
    for sample in traffic.samples:
        requests = [_as_received(request, traffic.sent_at, now) for request in sample.requests[:_MAX_PER_REPORT]]
        yield sample.service_id, sample.route_key, requests
    for report in traffic.routes:
        if not traffic.sent_at:
            requests = list(from_sums(report.requests, report.server_errors, now))
        elif report.broken_off:
            requests = list(from_sums(report.requests, report.broken_off, now))
            requests = [request for request in requests if request.outcome is RequestOutcome.SERVER_ERROR]
        else:
            continue
        yield report.service_id, report.route_key, [replace(item, is_canary=report.is_canary) for item in requests]


def _as_received(request: SampledRequest, sent_at: int, now: int) -> SampledRequest:
    path = request.path[:LONGEST_PATH] if request.path.isprintable() else "*"
    return replace(request, started_at=now - max(0, sent_at - request.started_at), path=intern(path))


def _unproved_periods(view: View, stack: str) -> list[range]:
    """Return the times whose requests say nothing about a version that has passed."""
    servers = {name for name, item in services_of(view, stack).items() if settings_of(item.spec).ready.ports}
    periods = []
    for release in releases_of(view, stack):
        ended_at = release.ended_at or release.meta.updated_at
        if release.state in ACTIVE:
            periods.append(range(release.meta.created_at, maxsize))
        elif release.state in (State.REVERTED, State.SUPERSEDED):
            periods.append(range(release.meta.created_at, ended_at + _SWITCH_BACK))
        elif any(_was_down(member) for member in release.services if member.name in servers):
            periods.append(range(release.meta.created_at, ended_at))
    return periods


def _was_down(member: ReleasedService) -> bool:
    return member.action == Action.CREATE or (member.plan is not None and member.plan.has_outage)
