"""Computes the points and marks of one minute. Times are nanoseconds since the epoch."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import fmean

from core.clock import SECOND
from core.model import Release, Volume
from core.model.traffic import RouteCounts
from core.settings.releases import State
from manager.finding import OF_HOSTS, Code, Finding, SubjectKind
from manager.notifications.causes import is_urgent_finding
from manager.rules.bindings import users_of
from manager.rules.releases import changed_services, services_of
from manager.state.store import View
from proto.usage_pb2 import UsageMark, UsageMinute, UsagePoint
from pyswarm.common import api

MINUTE = 60 * SECOND
_LONGEST_TEXT = 200
_HANDOVER = 3 * MINUTE
"""A new leader also marks the releases of this time before its start, which the last one may not have written."""

Alerts = Mapping[tuple[str, Code], str]
"""The messages of urgent findings, by the id of their service or node and their code."""


class Minutes:
    """`totals` has the sums of the routes' counters for each service with routes. They never decrease."""

    def __init__(self, now: int, totals: Mapping[str, RouteCounts]) -> None:
        self._began_at = now
        self._marked_until = now - _HANDOVER
        self._totals = totals
        self._alerts: Alerts = {}
        self._samples: list[api.Stats] = []

    def add(self, sample: api.Stats) -> None:
        self._samples.append(sample)

    def is_due(self, now: int) -> bool:
        return now // MINUTE != self._began_at // MINUTE

    def finish(self, view: View, totals: Mapping[str, RouteCounts], alerts: Alerts, now: int) -> UsageMinute:
        """Return the points for the time since the last call."""
        minute = UsageMinute(minute=now // MINUTE - 1)
        _set_usage(minute, self._samples)
        seconds = max(1, (now - self._began_at) / SECOND)
        for service_id, total in totals.items():
            _set_traffic(minute.points[service_id], total - self._totals.get(service_id, RouteCounts()), seconds)
        for service_id, mark in _changes(view, range(self._marked_until, now)):
            minute.points[service_id].marks.append(mark)
        for object_id, code in alerts.keys() - self._alerts.keys():
            minute.points[object_id].marks.append(_mark(now, alerts[object_id, code], is_alert=True))
        self._began_at = self._marked_until = now
        self._totals = totals
        self._alerts = alerts
        self._samples = []
        return minute


def alerts_in(view: View, of_objects: Iterable[Finding], of_services: Iterable[Finding]) -> Alerts:
    """Return the alerts of nodes and services. A service gets only its own findings, which its team may read."""
    alerts: dict[tuple[str, Code], str] = {}
    for finding in filter(is_urgent_finding, of_objects):
        if finding.subject is not None and finding.subject.kind is SubjectKind.NODE:
            alerts.setdefault((finding.subject.id, finding.code), finding.message)
    for finding in filter(is_urgent_finding, of_services):
        service = view.service_by_name(finding.services[0])
        if service is not None and finding.code not in OF_HOSTS:
            alerts.setdefault((service.id, finding.code), finding.message)
    return alerts


def _set_usage(minute: UsageMinute, samples: Sequence[api.Stats]) -> None:
    by_id: dict[str, list[api.ServiceUsage | api.NodeUsage]] = {}
    for sample in samples:
        for service in sample["Services"]:
            by_id.setdefault(service["ID"], []).append(service)
        for node in sample["Nodes"]:
            by_id.setdefault(node["ID"], []).append(node)
            minute.points[node["ID"]].disks.update(node.get("Disks", {}))
    for object_id, usages in by_id.items():
        minute.points[object_id].cpus = fmean(usage["CPU"] for usage in usages)
        minute.points[object_id].memory = max(usage["Memory"] for usage in usages)


def _set_traffic(point: UsagePoint, counts: RouteCounts, seconds: float) -> None:
    point.requests = counts.requests / seconds
    point.errors = counts.server_errors / seconds
    if counts.requests:
        point.latency = counts.seconds / counts.requests


def _changes(view: View, period: range) -> Iterator[tuple[str, UsageMark]]:
    """Yield the marks for releases, updates, moves and restores, each with the id of a service that it may affect."""
    for release in view.all(Release):
        for mark in _of_release(release, period):
            yield from ((service.id, mark) for service in services_of(view, release.stack).values())
    for service in view.services():
        update = service.update_status
        if service.release is None and update is not None and update.started_at in period:
            yield service.id, _mark(update.started_at, f"update by {service.changed_by or 'an unknown user'}")
    for volume in view.all(Volume):
        transfer, name = volume.transfer, volume.spec.name
        if transfer is not None and transfer.started_at in period:
            mark = _mark(transfer.started_at, f"{'move' if transfer.is_move else 'restore'} of volume {name}")
            yield from ((service.id, mark) for service in users_of(view, name))


def _of_release(release: Release, period: range) -> Iterator[UsageMark]:
    name = f"release {release.number}"
    if release.meta.created_at in period:
        message = f" ({release.options.message})" if release.options.message else ""
        verb = "rolls back" if release.is_rollback else "changes"
        if release.options.is_restart:
            verb = "restarts"
        changed = ", ".join(member.name for member in changed_services(release)) or "no service"
        yield _mark(release.meta.created_at, f"{name}{message} {verb} {changed}")
    ended_at = release.ended_at or release.meta.updated_at
    if ended_at in period and release.state in (State.FAILED, State.REVERTED):
        ending = "has failed" if release.state == State.FAILED else "was reverted"
        yield _mark(ended_at, f"{name} {ending}", is_alert=True)


def _mark(at: int, text: str, is_alert: bool = False) -> UsageMark:
    if len(text) > _LONGEST_TEXT:
        text = f"{text[:_LONGEST_TEXT]}..."
    return UsageMark(at=at, is_alert=is_alert, text=text)
