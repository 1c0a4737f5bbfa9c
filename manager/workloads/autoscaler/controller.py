"""Measures each autoscaled service every 15 s, and writes its new number of replicas."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from statistics import fmean

from core.clock import SECOND
from core.model import AutoscaleStep, NodeState, Service, Task, TaskState
from core.model.autoscale import AutoscaleStatus, Load
from core.settings.autoscale import READY_AFTER, Autoscale, Hold, Metric
from core.settings.service import settings_of
from manager.orchestrator.update_status import is_under_way
from manager.routing.settings import router_service
from manager.routing.traffic import Traffic
from manager.rules.clients import has_active_version, is_switching
from manager.rules.conditions import RUNS, condition_of
from manager.rules.tasks import counts_as_running, is_live, replicas_of
from manager.state.store import Event, Transaction, View
from manager.state.store.transaction import PENDING
from manager.state.worklist import Worklist
from manager.workloads.autoscaler.decision import Observation, Reading, Window, decide, idle_loads
from manager.workloads.autoscaler.readings import PERIOD, Readings, TaskLoad, labelled_services

MAX_CHECKS = 2_000
"""A step ends when it has checked at least this number of tasks."""
MAX_WRITES = 100


@dataclass(slots=True)
class _Memory:
    window: Window
    requests: tuple[int, int] | None = None
    """The time (ns) of the last decision, and the routers' count of requests then."""


class Autoscaler:
    """Implements `Controller`. It also leaves its decisions in `readings`, for `explain`.

    It changes only `spec.replicas` and `Service.autoscale`, so the spec for rollbacks and the update's status stay.
    """

    def __init__(self, readings: Readings, traffic: Traffic, is_suspect: Callable[[str], bool]) -> None:
        self._readings = readings
        self._traffic = traffic
        self._is_suspect = is_suspect
        self._memories: dict[str, _Memory] = {}
        self._services: Worklist[str] = Worklist()
        self._next_round: int | None = None

    def start(self, tx: Transaction, now: int) -> int | None:
        self._readings.statuses.clear()
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        # The second comparison notices a clock that was set back.
        if not self._services and (self._next_round is None or not 0 < self._next_round - now <= PERIOD):
            self._begin_round(tx, now)
        limit, checks = tx.mark + MAX_WRITES, 0
        while self._services and checks < MAX_CHECKS and tx.mark < limit and not tx.is_full:
            checks += 1 + self._process(tx, self._services.pop(), now)
        return now if self._services else self._next_round

    def _begin_round(self, tx: Transaction, now: int) -> None:
        service_ids = [service.id for service in labelled_services(tx)]
        if service_ids or self._readings.statuses:
            self._services.extend([*service_ids, *self._readings.statuses])
        self._next_round = now + PERIOD if service_ids else None

    def _process(self, tx: Transaction, service_id: str, now: int) -> int:
        """Decide about one service. Return the number of its live tasks."""
        service = tx.service(service_id)
        settings = settings_of(service.spec).autoscale if service is not None else None
        if service is None or settings is None:
            self._memories.pop(service_id, None)
            self._readings.statuses.pop(service_id, None)
            return 0
        if service.is_stopped or not (replicas := replicas_of(service)):
            self._memories.pop(service_id, None)
            self._readings.statuses[service_id] = AutoscaleStatus(service_id, hold=Hold.STOPPED)
            return 0
        memory = self._memories.setdefault(service_id, _Memory(Window(replicas)))
        seen = self._observe(tx, service, settings, memory, now)
        decision = decide(settings, seen, memory.window, now)
        memory.window = decision.window
        loads = tuple(reading.load for reading in seen.readings if reading.tasks)
        hold = str(decision.hold or "")
        self._readings.statuses[service_id] = AutoscaleStatus(service_id, loads, hold, decision.shrinks_at)
        if decision.replicas != replicas:
            step = AutoscaleStep(now, replicas, decision.replicas, decision.reason)
            tx.change(service, spec=replace(service.spec, replicas=decision.replicas), autoscale=step)
        return seen.tasks

    def _observe(self, view: View, service: Service, settings: Autoscale, memory: _Memory, now: int) -> Observation:
        tasks = [task for task in view.tasks_of_service(service.id) if is_live(task)]
        if is_switching(service):  # the other version has no clients
            tasks = [task for task in tasks if has_active_version(service, task)]
        placed = [task for task in tasks if task.status.state >= TaskState.ASSIGNED]
        samples, unready = [], 0
        for task in placed:
            report = self._readings.report_for(task, now)
            # The whole sample must be from after the start-up. The first such sample takes up to two periods.
            if not _is_ready(view, task, report.since if report is not None else now - 2 * PERIOD):
                unready += 1
            elif report is not None:
                samples.append(report.tasks[task.id])
        replicas, unplaced = replicas_of(service), len(tasks) - len(placed)
        rate = self._request_rate(view, service.id, memory, now) if Metric.REQUESTS in settings.targets else None
        readings = [
            _reading(load, samples, rate, max(0, max(replicas, len(tasks)) - unplaced))
            for load in idle_loads(settings, service.spec)
        ]
        return Observation(replicas, readings, len(tasks), unready, unplaced, is_under_way(view, service))

    def _request_rate(self, view: View, service_id: str, memory: _Memory, now: int) -> float | None:
        """Return the requests per second since the last decision; None if a router may not have reported."""
        before, memory.requests = memory.requests, None
        if not self._hears_routers(view):
            return None
        totals = self._traffic(service_id)
        count = totals.stable.requests + totals.canary.requests
        memory.requests = (now, count)
        return (count - before[1]) * SECOND / (now - before[0]) if before is not None and now > before[0] else None

    def _hears_routers(self, view: View) -> bool:
        """Return whether routers run, and all are connected. An idle router sends no reports."""
        router = router_service(view)
        tasks = view.tasks_of_service(router.id) if router is not None else ()
        nodes = [view.node(task.node_id) for task in tasks if condition_of(view, task) in RUNS]
        return bool(nodes) and all(
            node is not None and node.status.state is NodeState.READY and not self._is_suspect(node.id)
            for node in nodes
        )


def _is_ready(view: View, task: Task, at: int) -> bool:
    """Return whether the task had been healthy for long enough at this time. A task runs only once it is healthy."""
    return counts_as_running(view, task) and task.meta.version != PENDING and task.meta.updated_at + READY_AFTER <= at


def _reading(idle: Load, samples: Sequence[TaskLoad], rate: float | None, placed: int) -> Reading:
    """Return the reading of `idle`'s metric. Requests are not caused by tasks, so all `placed` tasks share them."""
    if idle.metric == Metric.REQUESTS:
        return Reading(replace(idle, value=rate / placed), placed) if rate is not None and placed else Reading(idle, 0)
    if not (samples and idle.target):
        return Reading(idle, 0)
    value = fmean(sample.cpus if idle.metric == Metric.CPU else sample.memory for sample in samples)
    return Reading(replace(idle, value=value), len(samples))
