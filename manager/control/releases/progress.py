"""Judges each service of a release by its status and its findings."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from core.clock import SECOND
from core.model import ReadyState, Release, ReleaseCause, ReleasedService, Service, ServiceSpec, Task, UpdateStatus
from core.model.traffic import RoutingStatus
from core.settings.releases import NO_LIMIT, Cause, Progress, Revert, State
from core.settings.service import settings_of
from core.units import format_duration
from manager.control.releases.backups import is_backing_up
from manager.control.releases.one_shots import busy_one_shots, is_busy
from manager.control.services import port_holders
from manager.diagnosis import Code, Finding, Phase, RouteCheck, ServiceStatus, Severity, status_of
from manager.diagnosis.remedies import exceeded_default, has_failed, reason_of
from manager.orchestrator.rollout import DEFAULT_MONITOR
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_status import config_of, failure_of
from manager.queries.finding import OF_HOSTS
from manager.queries.releases import (
    changed_services,
    count_of,
    has_mark,
    has_same_settings,
    is_first,
    is_same_spec,
    pending_backups,
    services_of,
    target_of,
    unpacked,
)
from manager.queries.sidecars import is_sidecar
from manager.queries.tasks import host_of, is_dead, newest
from manager.state.store import PENDING, View

MAX_ATTEMPTS = 3
"""A one-shot service fails its release with this number of failed tasks in a slot."""
RETRY_LIMIT = 300 * SECOND
"""How long (ns) the tasks of a service may keep failing if no update pauses."""


@dataclass(frozen=True, slots=True)
class Verdict:
    progress: Progress
    waits_for: Sequence[str] = ()
    """A waiting service without these is due."""
    status: ServiceStatus | None = None
    routes: Sequence[Finding] = ()
    cause: ReleaseCause | None = None
    active_until: int = 0
    """The time (ns) of the last progress, or the end of a planned wait."""


def is_past_timeout(release: Release, now: int) -> bool:
    """Return whether the release's own timeout, if it has one, no longer suspends the usual time limits."""
    timeout = 0 if release.state == State.REVERTING else release.options.timeout
    return timeout != NO_LIMIT and now >= release.meta.created_at + timeout


def needs_revert(release: Release, member: ReleasedService, service: Service | None) -> bool:
    """Return whether a reverting release, or one that it has superseded, has changed the service."""
    if has_mark(release, service, is_revert=True):
        return False
    return has_mark(release, service) or not is_same_spec(
        target_of(release, member, service), service.spec if service else None
    )


class Judge:
    """Judges the services of one release. `view` must not change while an instance is in use."""

    def __init__(self, view: View, release: Release, routing: RoutingStatus, now: int) -> None:
        self._view = view
        self._release = release
        self._now = now
        self._routes = RouteCheck(view, routing, now)
        self._services = services_of(view, release.stack)
        self._is_first = is_first(release)
        self._verdicts: dict[str, Verdict] = {}

    def verdicts(self) -> dict[str, Verdict]:
        """Return a verdict for each service that the release changes. It must be its stack's newest release."""
        release = self._release
        has_revert = release.cause and release.options.revert != Revert.NEVER and release.state != State.SUPERSEDED
        for member in changed_services(release):
            judge = self._in_revert if has_revert else self._in_release
            self._verdicts[member.name] = judge(member, self._services.get(member.name))
        return self._verdicts

    def _in_release(self, member: ReleasedService, service: Service | None) -> Verdict:
        spec = unpacked(self._release.specs).wanted.get(member.name)
        if service is not None and spec is not None and has_mark(self._release, service):
            return self._of_tasks(member, service, spec)
        if service is None and spec is None:
            return Verdict(Progress.DONE)
        if self._release.state == State.WAITING:
            return Verdict(
                Progress.WAITING, [item.spec.name for item in busy_one_shots(self._view, self._release.stack)]
            )
        if self._release.state != State.RUNNING:
            return Verdict(Progress.UNTOUCHED)
        if volumes := pending_backups(self._release):
            active_until = self._now if is_backing_up(self._view, self._release) else 0
            return Verdict(Progress.WAITING, [f"the backup of {name}" for name in volumes], active_until=active_until)
        awaits = () if spec is None or self._waits_by_itself(spec) else member.awaits
        unready = [name for name in awaits if self._verdicts[name].progress not in _READY]
        unsent = [name for name in (*member.awaits, *member.after) if self._verdicts[name].waits_for]
        return Verdict(Progress.WAITING, list(dict.fromkeys([*unready, *unsent, *self._port_holders(spec)])))

    def _in_revert(self, member: ReleasedService, service: Service | None) -> Verdict:
        release, earlier = self._release, unpacked(self._release.specs).earlier.get(member.name)
        if member.spared:
            return self._in_release(member, service)
        if service is not None and earlier is not None and has_mark(release, service, is_revert=True):
            verdict = self._of_tasks(member, service, earlier)
            progress = {Progress.DONE: Progress.REVERTED, Progress.FAILED: Progress.FAILED}
            return replace(verdict, progress=progress.get(verdict.progress, Progress.REVERTING))
        if release.state == State.REVERTING and needs_revert(release, member, service):
            return Verdict(Progress.WAITING, self._port_holders(earlier))
        return Verdict(Progress.REVERTED if earlier is None and service is None else Progress.UNTOUCHED)

    def _waits_by_itself(self, spec: ServiceSpec) -> bool:
        """Return whether the service has not started yet, so that its tasks wait for its dependencies anyway."""
        sidecar = settings_of(spec).sidecar
        main = self._services.get(sidecar.main if sidecar else spec.name)
        return not self._release.is_rollback if main is None else bool(main.wait_reason)

    def _port_holders(self, spec: ServiceSpec | None) -> list[str]:
        """Return the release's other services that have not released a port of `spec` yet."""
        names = {member.name for member in changed_services(self._release) if not member.spared}
        return sorted({item.spec.name for item, _ in port_holders(self._view, spec)} & names) if spec else []

    def _of_tasks(self, member: ReleasedService, service: Service, spec: ServiceSpec) -> Verdict:
        assert service.release is not None
        view, now, sent_at = self._view, self._now, service.release.at
        status, config = status_of(view, service, now), config_of(view, service)
        monitor = config.monitor or DEFAULT_MONITOR
        if self._is_first and self._release.options.is_ordered:  # the long period of `safe` only serves a revert
            monitor = min(monitor, DEFAULT_MONITOR)
        new = [slot.task for slot in status.slots if slot.is_done and not 0 < slot.task.meta.created_at < sent_at]
        is_active = status.phase is Phase.CANARY or (member.is_one_shot and is_busy(view, service))
        last = now if is_active else max([sent_at, *(self._changed_at(task) for task in new)])
        verdict = Verdict(Progress.UPDATING, status=status, active_until=last + max(config.delay, monitor))
        if service.cron is not None or (service.spec.mode.is_job and is_sidecar(service)):
            return replace(verdict, progress=Progress.DONE)  # a new spec starts no task
        is_rolled_back = not has_same_settings(spec, service.spec)
        if member.is_one_shot and not is_rolled_back and (has_completed(view, service) or _needs_no_task(service)):
            return replace(verdict, progress=Progress.DONE)
        failing = next((item for item in status.findings if _is_error(item, Code.FAILURES)), None)
        if is_rolled_back or self._has_failed(member, status, sent_at, failing is not None):
            code = Cause.CANARY_FAILED if is_rolled_back and settings_of(spec).canary else Cause.TASK_FAILED
            cause = self._failure(Cause.ONE_SHOT_FAILED if member.is_one_shot else code, service, status)
            return replace(verdict, progress=Progress.FAILED, cause=cause)
        for item in () if self._is_first else status.findings:  # in a new stack, the database may still start
            if _is_error(item, Code.NOT_READY) and item.task is not None:
                cause = ReleaseCause(Cause.NOT_READY, item.message, member.name, item.task.id)
                return replace(verdict, progress=Progress.FAILED, cause=cause)
        if (
            member.is_one_shot
            or failing
            or status.phase in (Phase.STARTING, Phase.CANARY)
            or status.done < status.total
        ):
            return verdict
        # A revert cannot correct a route, and a missing certificate is no reason for one.
        found = [] if service.release.is_revert else self._routes.of_service(service)
        routes = [item for item in found if item.code is not Code.CERTIFICATE]
        for item in routes:
            if _is_error(item, Code.NOT_LISTENING) and not item.is_undecided:
                cause = ReleaseCause(Cause.WRONG_PORT, item.message, member.name, item.task.id if item.task else "")
                return replace(verdict, progress=Progress.FAILED, cause=cause, routes=found)
        if any(item.is_undecided or _is_error(item, Code.NO_SERVERS) for item in routes):
            return replace(verdict, routes=found)
        is_watched = any(self._changed_at(task) + monitor > now for task in new if not is_dead(task))
        if sent_at + monitor > now and self._has_new_route_port(spec):
            is_watched = True  # tasks that stay have not been checked on this port, so the routers must try it
        is_done = not is_watched and status.phase in (Phase.RUNNING, Phase.COMPLETE)
        return replace(verdict, progress=Progress.DONE if is_done else Progress.WATCHING, routes=found)

    def _has_new_route_port(self, spec: ServiceSpec) -> bool:
        earlier = unpacked(self._release.specs).earlier.get(spec.name, spec)
        known = {route.port for route in settings_of(earlier).routes}
        return any(route.port not in known for route in settings_of(spec).routes)

    def _has_failed(self, member: ReleasedService, status: ServiceStatus, sent_at: int, is_failing: bool) -> bool:
        if any(slot.is_abandoned for slot in status.slots):
            return True
        if not member.is_one_shot:
            if status.phase in (Phase.PAUSED, Phase.ROLLBACK_PAUSED):
                return True
        elif not self._is_first:  # in a new stack, a migration may fail until its database has started
            # After a short restart delay, the next task may run already, and then only it has the count.
            earlier = (slot.task.failures.count for slot in status.slots if slot.task.failures)
            return max([0, *earlier, *(slot.failures for slot in status.slots)]) >= MAX_ATTEMPTS
        starts = (slot.task.failures.since for slot in status.slots if slot.task.failures)
        since = max(sent_at, min(starts, default=self._now))
        has_limit = is_past_timeout(self._release, self._now)
        return is_failing and has_limit and self._now - since >= RETRY_LIMIT

    def _failure(self, code: Cause, service: Service, status: ServiceStatus) -> ReleaseCause:
        task_id, reason = failure_of(service.update_status or UpdateStatus()) if status.update_failure else ("", "")
        failed = (task for task in self._view.tasks_of_service(service.id) if has_failed(task))
        task = self._view.task(task_id) if task_id or reason else newest(failed)
        if task is None:
            message = reason or status.update_failure or (status.cause.message if status.cause else "its tasks fail")
        else:
            host = f" on {host_of(self._view, task)}" if task.node_id else ""
            reason = "; ".join(filter(None, (reason or reason_of(task), exceeded_default(self._view, task))))
            was_ready = task.status.readiness is not None and task.status.readiness.state is ReadyState.READY
            when = " while it served clients" if was_ready and task.status.started_at else ""
            message = f"task {task.service_name}.{task.place}{host} failed{when}: {reason}"
        return ReleaseCause(code, message, service.spec.name, task.id if task else "")

    def _changed_at(self, task: Task) -> int:
        return self._now if task.meta.version == PENDING else task.meta.updated_at


_READY = (Progress.WATCHING, Progress.DONE)


def stalled(code: Cause, limit: int, verdicts: dict[str, Verdict], is_teams: bool) -> ReleaseCause:
    """Return the cause for a release that has reached a time limit, with the service that holds it up."""
    what = "has not ended within" if code is Cause.DEADLINE else "has made no progress for"
    message = f"the release {what} {format_duration(limit)}"
    slow = [
        (name, verdict, verdict.status)
        for name, verdict in verdicts.items()
        if verdict.status is not None and verdict.progress in (Progress.UPDATING, Progress.REVERTING)
    ]
    for name, verdict, status in slow:  # dependencies come first
        findings = (item for item in (*status.findings, *verdict.routes) if item.severity is not Severity.NOTE)
        skipped = (Code.UPDATE, *(OF_HOSTS if is_teams else ()))
        finding = next((item for item in findings if item.code not in skipped), None)
        if finding is None:
            return ReleaseCause(code, message, name)
        text = "; ".join(filter(None, (finding.message, finding.advice)))
        return ReleaseCause(code, f"{message}: {text}", name, finding.task.id if finding.task else "")
    return ReleaseCause(code, message)


def _is_error(finding: Finding, code: Code) -> bool:
    return (finding.code, finding.severity) == (code, Severity.ERROR)


def _needs_no_task(service: Service) -> bool:
    return 0 in (count_of(service.spec), service.spec.completions)
