"""The controller of switches and canary updates."""

from collections.abc import Iterable, Mapping, Sequence

from core.clock import SECOND
from core.ids import IdSource
from core.model import Release, Service, Task, TaskState, Trial, UpdateFailure
from core.units import format_duration
from manager.orchestrator.retries import is_excused
from manager.orchestrator.rollout import PLACEMENT_LIMIT
from manager.orchestrator.update_details import early_end, task_problem
from manager.releases.canary import OPENING_TIME, Observed, advance_canary
from manager.releases.switch.steps import advance_switch, has_passed, report_failure, reported_failure
from manager.routing.traffic import Traffic
from manager.rules.images import last_fetch
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import is_timed_by_release, services_of
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import ended_by_itself, is_wanted, was_rejected_by_manager
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.transactions.trials import undo_trial

MAX_WRITES = 200
"""A step ends when it has made at least this number of writes."""
_PERIOD = SECOND
"""The time (ns) between two checks of the traffic."""


class TrialSupervisor:
    """Implements `manager.state.controller_runner.Controller`.

    It must run before ReplicatedOrchestrator, which would restart a failed new task.
    """

    def __init__(self, ids: IdSource, traffic: Traffic) -> None:
        self._ids = ids
        self._traffic = traffic
        self._services: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()
        self._observed: dict[str, Observed] = {}
        self._outdated = OutdatedNodes()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._outdated = OutdatedNodes.of(tx)
        self._services.extend(service.id for service in tx.services() if service.trial)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            item = event.object
            if isinstance(item, Service) and item.trial:
                self._services.add(item.id)
            elif isinstance(item, Task) and item.service_id in self._observed:
                self._services.add(item.service_id)
            elif isinstance(item, Release):  # a switch waits for its release
                self._services.extend(service.id for service in services_of(tx, item.stack).values() if service.trial)
        self._services.extend(self._timers.take_due(now))
        # There is no limit on the services of one step, so that no failed new task is restarted before it is seen.
        # A full transaction also stops the restarts.
        limit = tx.mark + MAX_WRITES
        while self._services and not tx.is_full:
            self._process(tx, self._services.pop(), limit, now)
        return now if self._services or tx.mark >= limit else self._timers.next

    def _process(self, tx: Transaction, service_id: str, limit: int, now: int) -> None:
        service = tx.service(service_id)
        if service is None or service.trial is None or self._outdated.hold_up(service):
            self._observed.pop(service_id, None)
            return
        wanted = filter(is_wanted, tx.tasks_of_service(service_id))
        new_tasks = [task for task in wanted if task.is_on_trial and not task.is_leaving]
        seen = self._observe(service_id, service.trial, new_tasks, now)
        self._timers.set(service_id, now + _PERIOD)
        judged = [task for task in new_tasks if not is_excused(tx, service, task)]
        failure = _failed_task(judged, seen.refusing_since, now)
        if failure is None and not is_timed_by_release(tx, service):
            failure = _late_task(tx, judged, now)
        if service.trial.is_switch:
            self._continue_switch(tx, service, new_tasks, failure, now)
        elif failure is not None:
            undo_trial(tx, service, failure, now)
        else:
            advance_canary(tx, service, seen, new_tasks, self._ids, limit, now)
            if tx.mark >= limit:
                self._timers.set(service_id, now)

    def _continue_switch(
        self, tx: Transaction, service: Service, new_tasks: Sequence[Task], failure: UpdateFailure | None, now: int
    ) -> None:
        if reported_failure(service) is not None:
            return
        if failure is None or has_passed(tx, service):
            advance_switch(tx, service, new_tasks, self._ids, now)
        else:
            report_failure(tx, service, failure)

    def _observe(self, service_id: str, stored: Trial, new_tasks: Sequence[Task], now: int) -> Observed:
        """Add the latest traffic to the service's counts. Start from `stored` if another writer has changed it."""
        sums = self._traffic(service_id)
        seen = self._observed.get(service_id)
        if seen is None or seen.stored != stored:
            seen = Observed(stored, stored, sums, {}, now)
            self._observed[service_id] = seen
        seen.add(sums, new_tasks, now)
        return seen


def _failed_task(new_tasks: Iterable[Task], refusing_since: Mapping[str, int], now: int) -> UpdateFailure | None:
    """Return the failure of a new task that has ended or refuses connections, if any."""
    for task in new_tasks:
        if ended_by_itself(task) and not was_rejected_by_manager(task):
            return early_end(task)
        if now >= refusing_since.get(task.id, now) + OPENING_TIME:
            return task_problem(task, f"has refused the routers' connections for {format_duration(OPENING_TIME)}")
    return None


def _late_task(view: View, new_tasks: Sequence[Task], now: int) -> UpdateFailure | None:
    """Return the failure of a new task that has not started in time, if any."""
    fetched_at = last_fetch(member for task in new_tasks for member in (task, *tasks_beside(view, task)))
    for task in new_tasks:
        check = task.spec.container.health_check
        limit = PLACEMENT_LIMIT + (check.start_period if check else 0)
        if task.status.state < TaskState.RUNNING and now >= max(task.meta.created_at or now, fetched_at) + limit:
            problem = "has found no node" if task.status.state < TaskState.ASSIGNED else "has not become healthy"
            return task_problem(task, f"{problem} for {format_duration(limit)}: {task.status.err}".rstrip(": "))
    return None
