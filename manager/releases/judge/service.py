"""Judges one service that has its spec from a release, by its status and its findings."""

from dataclasses import replace
from sys import maxsize

from core.model import (
    FailureAction,
    PoolMove,
    Protocol,
    ReadyState,
    Release,
    ReleaseCause,
    ReleasedService,
    Service,
    ServiceSpec,
    Task,
    TaskState,
    UpdateOrder,
    UpdateStatus,
)
from core.settings import ready
from core.settings.releases import NO_LIMIT, Action, Cause, Method, Pools, Progress, SmokeState, State
from core.settings.service import settings_of
from core.timing import RETRY_LIMIT
from core.units import format_duration
from manager.diagnosis import Code, Finding, Phase, RouteCheck, Severity, status_of
from manager.diagnosis.remedies import exceeded_default, has_failed, lacked_host_memory, reason_of
from manager.diagnosis.status import skipped_slots
from manager.orchestrator.restart import stop_deadline
from manager.orchestrator.retries import is_excused
from manager.orchestrator.rollout import DEFAULT_MONITOR
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_details import failure_of
from manager.orchestrator.update_status import config_of
from manager.releases.external import with_newest_external
from manager.releases.judge.allowed_waits import end_of_allowed_waits
from manager.releases.judge.first_crashes import has_only_crashed
from manager.releases.judge.outages import outage_without_node
from manager.releases.one_shots import is_busy
from manager.releases.restarts import force_update_of
from manager.releases.standing import Standing
from manager.releases.switch.steps import can_switch, watch_end
from manager.rules import members
from manager.rules.bindings import can_bind
from manager.rules.clients import is_switched, is_switching, listens, pool_move_of, tasks_with_pools
from manager.rules.conditions import serving_tasks
from manager.rules.images import last_fetch
from manager.rules.release_contents import index_of
from manager.rules.releases import count_of, has_same_settings, is_first, unpacked
from manager.rules.sidecars import is_sidecar, sidecars_run
from manager.rules.smoke_tests import is_testable, untested_tasks
from manager.rules.stopped import is_stopped
from manager.rules.tasks import host_of, is_dead, is_dirty, is_wanted, label_of, newest, replicas_of
from manager.rules.transfers import last_wait_for_data
from manager.rules.waits import lost_migration, unknown_end
from manager.state.store import PENDING, View

MAX_ATTEMPTS = 3
"""A one-shot service fails its release with this number of failed tasks in a slot."""


def end_of_timeout(release: Release) -> int:
    """Return until when (ns) the release's own timeout, if it has one, suspends the usual time limits."""
    timeout = 0 if release.state == State.REVERTING else release.options.timeout
    return maxsize if timeout == NO_LIMIT else release.meta.created_at + timeout


def is_past_timeout(release: Release, now: int) -> bool:
    return now >= end_of_timeout(release)


class ServiceJudge:
    """Judges a service to which the release, or its revert, has given `spec`."""

    def __init__(
        self, view: View, release: Release, member: ReleasedService, service: Service, spec: ServiceSpec, now: int
    ) -> None:
        assert service.release is not None
        self._view = view
        self._release = release
        self._member = member
        self._service = service
        self._spec = spec
        self._now = now
        self._sent_at = service.release.at
        self._is_revert = service.release.is_revert
        self._move = pool_move_of(service)
        self._is_first = is_first(release)
        self._status = status_of(view, service, now)
        self._config = config_of(view, service)
        self._monitor = self._config.monitor or DEFAULT_MONITOR
        if self._is_first and release.options.is_safe:  # the long period of `safe` only serves a revert
            self._monitor = min(self._monitor, DEFAULT_MONITOR)
        self._new_tasks = [slot.task for slot in self._status.slots if slot.is_done and self._is_new(slot.task)]

    def standing(self, routes: RouteCheck) -> Standing:
        standing = self._while_updating()
        if self._member.smoke_test == SmokeState.PASSED:
            return replace(standing, progress=Progress.DONE)
        if self._member.smoke_test:  # manager.releases.smoke_tests judges it
            return replace(standing, progress=Progress.FAILED) if self._release.cause else standing
        if self._needs_no_further_task() or self._only_lacks_nodes():
            return replace(standing, progress=Progress.DONE)
        if cause := self._cause_of_failure():
            return replace(standing, progress=Progress.FAILED, cause=cause)
        if untested := untested_tasks(self._view, self._service):
            return replace(standing, is_testable=self._are_testable(untested))
        if not self._tasks_are_ready():
            return standing
        # A revert cannot correct a route.
        findings = [] if self._is_revert else routes.of_service(self._service)
        standing = replace(standing, routes=findings)
        # A missing certificate is no reason for a revert.
        findings = [item for item in findings if item.code is not Code.CERTIFICATE]
        for item in findings:
            if _is_error(item, Code.NOT_LISTENING) and not item.is_undecided:
                return replace(standing, progress=Progress.FAILED, cause=self._cause_in(Cause.WRONG_PORT, item))
        if any(item.is_undecided or _is_error(item, Code.NO_SERVERS) for item in findings):
            return standing
        if not self._is_watched():
            return replace(standing, progress=Progress.DONE)
        return replace(standing, progress=Progress.WATCHING)

    def _while_updating(self) -> Standing:
        last_progress = max([self._sent_at, *map(self._ready_at, self._new_tasks)])
        is_migrating = self._member.is_one_shot and is_busy(self._view, self._service)
        is_in_step = self._status.phase is Phase.CANARY and self._service.trial and self._service.trial.step_started_at
        if is_migrating or is_in_step:
            last_progress = self._now
        last_progress = max(last_progress, self._end_of_move(), self._last_arrival())
        waits_end = end_of_allowed_waits(self._view, self._release, self._service, last_progress)
        is_replaced = bool(self._new_tasks) and not self._member.is_one_shot
        return Standing(
            Progress.UPDATING,
            status=self._status,
            active_until=waits_end + max(self._config.delay, self._monitor),
            watch_time=self._monitor if is_replaced else 0,
            was_down=is_replaced and self._follows_a_stop() and listens(self._view, self._service),
            has_switched=is_switched(self._service) if is_switching(self._service) else None,
            can_switch=can_switch(self._view, self._service),
            pools=self._pools(),
        )

    def _last_arrival(self) -> int:
        """Return when (ns) bytes last arrived of the service's images, or of the volumes of its tasks that wait."""
        view, service = self._view, self._service
        times = [last_fetch(view.tasks_of_service(service.id))]
        if can_bind(view, service) or service.spec.task.container.mounts:
            waiting = (slot.task for slot in self._status.slots if slot.task.status.state < TaskState.RUNNING)
            times += (last_wait_for_data(view, service, task, self._now) for task in waiting)
        return max(times)

    def _pools(self) -> Pools | None:
        if not is_switched(self._service):
            return None
        if self._awaits_pools() or tasks_with_pools(self._view, self._service):
            return Pools.OLD
        return Pools.NEW if self._move else None

    def _end_of_move(self) -> int:
        """Return when (ns) the pools have moved, or the time limit of their tasks' stops; 0 before these."""
        move = self._move or PoolMove()
        stopped = [task for task in filter(None, map(self._view.task, move.task_ids)) if not is_wanted(task)]
        return move.moved_at or max((stop_deadline(self._view, task) for task in stopped), default=0)

    def _awaits_pools(self) -> bool:
        return self._move is not None and not self._move.moved_at

    def _follows_a_stop(self) -> bool:
        """Return whether the new tasks have waited for the stop of old tasks, or of a removed service."""
        if self._member.action == Action.CREATE:
            return bool(index_of(self._release).in_conflict)
        return self._member.was_stopped or self._config.order is UpdateOrder.STOP_FIRST

    def _needs_no_further_task(self) -> bool:
        service = self._service
        if is_stopped(self._view, service):
            return True
        if service.cron is not None or (service.spec.mode.is_job and is_sidecar(service)):
            return True  # a new spec starts no task
        if not self._member.is_one_shot or self._is_rolled_back():
            return False
        return has_completed(self._view, service) or 0 in (count_of(service.spec), service.spec.completions)

    def _cause_of_failure(self) -> ReleaseCause | None:
        # Nobody knows how far it has come, so it must not run again unasked.
        if self._release.state == State.RUNNING and (lost := lost_migration(self._view, self._service)):
            message = f"{unknown_end(self._view, lost)}; check what it has done, and deploy again to repeat it"
            return ReleaseCause(Cause.ONE_SHOT_FAILED, message, self._member.name)
        if killed := self._killed_for_memory():  # before other failures, because it needs other advice
            message = f"{self._described(killed, killed.status.err)}; {self._memory_advice()}"
            return ReleaseCause(Cause.OUT_OF_MEMORY, message, self._member.name, killed.id)
        if self._is_rolled_back() or self._has_failed_tasks():
            return self._failure()
        if outage := self._outage_without_node():
            return outage
        if self._is_revert and (reason := self._why_quorum_blocks()):  # only a returning node would help
            message = f"{reason}; the rollback continues when the missing members are back"
            return ReleaseCause(Cause.NO_PROGRESS, message, self._member.name)
        if not self._is_first:  # in a new stack, the database may still start
            for item in self._status.findings:
                if _is_error(item, Code.NOT_READY) and item.task is not None:
                    return self._cause_in(Cause.NOT_READY, item)
        for task in self._without_port():
            if self._is_late(self._ready_at(task)) and task.status.readiness is not None:
                reason = ready.reason(task.status.readiness)
                message = f"{label_of(self._view, task)} has run for {format_duration(RETRY_LIMIT)}, but {reason}"
                message += f"; if the port stays unused, set the service's label {ready.LABEL}={ready.OFF}"
                return ReleaseCause(Cause.NOT_READY, message, self._member.name, task.id)
        return None

    def _outage_without_node(self) -> ReleaseCause | None:
        if self._release.state != State.RUNNING or self._release.watch is None:
            return None
        return outage_without_node(self._view, self._release, self._service, self._now)

    def _killed_for_memory(self) -> Task | None:
        """Return a new task that its node has given up, unless it gets another try or the file allows failures."""
        view, service = self._view, self._service
        if self._is_revert or self._config.max_failure_ratio or self._config.failure_action is FailureAction.CONTINUE:
            return None
        unproved = (task for task in view.tasks_of_service(service.id) if task.is_unproved and self._is_new(task))
        killed = (task for task in unproved if has_failed(task) and lacked_host_memory(view, task))
        return newest(task for task in killed if not is_excused(view, service, task))

    def _memory_advice(self) -> str:
        advice = "add memory or a node, or let the new version use less"
        if self._member.plan is not None and self._member.plan.method in (Method.SWITCH, Method.BATCHES):
            advice += ". If it fits without the old one, write `order: stop-first`"
        return advice

    def _why_quorum_blocks(self) -> str:
        """Return why no outdated member can be replaced before a node returns; empty if one can."""
        view, service = self._view, self._service
        if replicas_of(service) - skipped_slots(view, service, is_rollback=False) > members.quorum_of(service):
            return ""
        outdated = (task for task in serving_tasks(view, service) if is_dirty(view, task, service))
        return next((members.why_needed(view, task) for task in outdated), "")

    def _is_rolled_back(self) -> bool:
        service = self._service
        is_restart_undone = service.spec.task.force_update < force_update_of(self._release, self._spec, service)
        since = self._release.meta.created_at
        sent, present = (with_newest_external(self._view, spec, since) for spec in (self._spec, service.spec))
        return is_restart_undone or not has_same_settings(sent, present)

    def _has_failed_tasks(self) -> bool:
        slots = self._status.slots
        if any(slot.is_abandoned for slot in slots):
            return True
        streaks = [slot.task.failures for slot in slots if slot.task.failures]
        if self._member.is_one_shot and not self._is_first:  # in a new stack, it may fail until its database runs
            return any(self._attempts(slot.task) >= MAX_ATTEMPTS for slot in slots)
        is_paused = self._status.phase in (Phase.PAUSED, Phase.ROLLBACK_PAUSED)
        if not self._member.is_one_shot and (is_paused or self._has_failed_unproved()):
            return True
        failing_since = min((streak.since for streak in streaks), default=self._now)
        return self._keeps_failing() and (self._is_late(max(self._sent_at, failing_since)) or self._has_only_crashed())

    def _has_only_crashed(self) -> bool:
        release = self._release
        may_end_early = self._is_first and release.watch is not None and is_past_timeout(release, self._now)
        return may_end_early and has_only_crashed(self._view, release, self._service, self._status, self._now)

    def _attempts(self, task: Task) -> int:
        """Return the number of failures of the task and of its predecessors, without the excused ones."""
        earlier = task.failures.count - task.failures.excused if task.failures else 0
        return earlier + (has_failed(task) and not is_excused(self._view, self._service, task))

    def _has_failed_unproved(self) -> bool:
        """Return whether a task has failed that belongs to a renamed service, or that has never opened its port."""
        if self._release.watch is None or self._is_first or self._is_revert:
            return False
        removes_others = index_of(self._release).has_removals
        is_renamed = self._member.action == Action.CREATE and removes_others
        is_update = self._member.action != Action.CREATE
        for task in self._view.tasks_of_service(self._service.id):
            is_own = self._is_new(task) and not is_dirty(self._view, task, self._service)
            if not is_own or task.is_leaving or is_excused(self._view, self._service, task):
                continue
            if is_renamed and (has_failed(task) or _follows_failure(task)):
                return True
            if is_update and has_failed(task) and self._lacks_port(task):
                return True
        return False

    def _keeps_failing(self) -> bool:
        """Return whether the tasks fail again and again. During a switch, this finding is about the old tasks."""
        has_finding = any(_is_error(item, Code.FAILURES) for item in self._status.findings)
        return has_finding and not is_switching(self._service)

    def _is_late(self, since: int) -> bool:
        return is_past_timeout(self._release, self._now) and self._now - since >= RETRY_LIMIT

    def _are_testable(self, untested: list[Task]) -> bool:
        own = (task for task in untested if task.release_id == self._release.id and not self._lacks_port(task))
        ready = {task.slot for task in own if is_testable(self._view, task) and sidecars_run(self._view, task)}
        return len(ready) >= (replicas_of(self._service) if is_switching(self._service) else 1)

    def _tasks_are_ready(self) -> bool:
        status = self._status
        trial = self._service.trial
        if self._member.is_one_shot or self._keeps_failing() or self._without_port():
            return False
        if trial is not None:
            return trial.is_switch and trial.step_started_at > 0
        return status.phase is not Phase.STARTING and status.done >= status.total

    def _only_lacks_nodes(self) -> bool:
        """Return whether a revert has done all it can while nodes with the service's data are away."""
        skipped = skipped_slots(self._view, self._service, is_rollback=True) if self._is_revert else 0
        has_ended = self._status.phase is not Phase.ROLLING_BACK
        return skipped > 0 and has_ended and self._status.done + skipped >= replicas_of(self._service)

    def _without_port(self) -> list[Task]:
        """Return the new tasks that run, but do not listen on a port that clients need."""
        if self._release.watch is None:
            return []
        return [task for task in self._new_tasks if not is_dead(task) and self._lacks_port(task)]

    def _lacks_port(self, task: Task) -> bool:
        """Return whether the task has opened none of its ports, although it publishes one or an older task had one."""
        named = settings_of(task.spec).ready.ports or frozenset()
        if not named or task.status.readiness is None or _is_ready(task):
            return False
        published = {port.target_port for port in task.ports if port.protocol is Protocol.TCP}
        others = self._view.tasks_of_service(self._service.id)
        return bool(named & published) or any(_has_opened(other, named) for other in others)

    def _is_watched(self) -> bool:
        if is_switching(self._service):
            return self._awaits_pools() or self._now < watch_end(self._view, self._service)
        if self._status.phase not in (Phase.RUNNING, Phase.COMPLETE):
            return True
        starts = [self._ready_at(task) for task in self._new_tasks if not is_dead(task)]
        if self._has_untried_route():  # tasks that stay have not been checked with it, so the routers must try it
            starts.append(self._sent_at)
        return any(self._now < start + self._monitor for start in starts)

    def _has_untried_route(self) -> bool:
        """Return whether a route has a new port, or sends other paths to the tasks than before."""
        earlier = unpacked(self._release.specs).earlier.get(self._spec.name, self._spec)
        ports = {route.port for route in settings_of(earlier).routes}
        strips = {route.key: route.strip for route in settings_of(earlier).routes}
        routes = settings_of(self._spec).routes
        return any(route.port not in ports or strips.get(route.key, route.strip) != route.strip for route in routes)

    def _failure(self) -> ReleaseCause:
        """Return the cause with the task that has made the update fail, or else with the last failed task."""
        status = self._status
        task_id, reason = "", ""
        if status.update_failure:
            task_id, reason = failure_of(self._service.update_status or UpdateStatus())
        if task_id or reason:
            task = self._view.task(task_id)
        else:
            task = newest(filter(has_failed, self._view.tasks_of_service(self._service.id)))
        if task is not None:
            return ReleaseCause(self._failure_code(), self._described(task, reason), self._member.name, task.id)
        fallback = status.cause.message if status.cause else "its tasks fail"
        return ReleaseCause(self._failure_code(), reason or status.update_failure or fallback, self._member.name)

    def _failure_code(self) -> Cause:
        if self._member.is_one_shot:
            return Cause.ONE_SHOT_FAILED
        if self._is_rolled_back() and settings_of(self._spec).canary is not None:
            return Cause.CANARY_FAILED
        return Cause.TASK_FAILED

    def _described(self, task: Task, reason: str) -> str:
        host = f" on {host_of(self._view, task)}" if task.node_id else ""
        when = " while it served clients" if _is_ready(task) and task.status.started_at else ""
        reasons = filter(None, (reason or reason_of(task), exceeded_default(self._view, task)))
        return f"task {task.service_name}.{task.place}{host} failed{when}: {'; '.join(reasons)}"

    def _cause_in(self, code: Cause, finding: Finding) -> ReleaseCause:
        return ReleaseCause(code, finding.message, self._member.name, finding.task.id if finding.task else "")

    def _is_new(self, task: Task) -> bool:
        return not 0 < task.meta.created_at < self._sent_at

    def _ready_at(self, task: Task) -> int:
        """Return when the task began to run, by the leader's clock. Its node may have sent later reports."""
        if task.meta.version == PENDING:
            return self._now
        status = task.status
        since_start = max(0, status.timestamp - status.started_at) if status.started_at and not is_dead(task) else 0
        return max(task.meta.created_at, task.meta.updated_at - since_start)


def _is_error(finding: Finding, code: Code) -> bool:
    return finding.code is code and finding.severity is Severity.ERROR


def _follows_failure(task: Task) -> bool:
    """Return whether the task replaces one that has failed. With a short task history, that one is deleted at once."""
    streak = task.failures
    return streak is not None and streak.count > streak.excused and has_failed(replace(task, status=streak.last))


def _is_ready(task: Task) -> bool:
    return task.status.readiness is not None and task.status.readiness.state is ReadyState.READY


def _has_opened(task: Task, ports: frozenset[int]) -> bool:
    return task.status.readiness is not None and not ports.isdisjoint(task.status.readiness.open_ports)
