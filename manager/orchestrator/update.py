"""Rolling updates: replaces tasks that have an outdated spec, a limited number at a time."""

from collections import deque
from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import (
    FailureAction,
    Node,
    Service,
    ServiceMode,
    StoreObject,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
    Volume,
)
from core.settings.stops import StopReason
from manager.orchestrator.quorum_rollout import QuorumRollout
from manager.orchestrator.restart import is_filled
from manager.orchestrator.rollout import OrderedRollout, Rollout, has_succeeded_after_pause
from manager.orchestrator.sidecar_updates import include_sidecars
from manager.orchestrator.slot_states import Phase, Trait
from manager.orchestrator.starter import start_task
from manager.orchestrator.update_status import (
    HALTED,
    ROLLING,
    begin,
    config_of,
    fail,
    finish,
    is_unfinished,
    state_of,
    wait_for,
    write_status,
)
from manager.rules.conditions import Condition, condition_of, serves
from manager.rules.ingress_network import needs_route_address
from manager.rules.members import quorum_of
from manager.rules.nodes import is_usable, node_changed
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.sidecars import is_sidecar, main_of, main_task_of, sidecars_of
from manager.rules.tasks import (
    changes_readiness_check,
    holds_slot,
    in_order,
    is_dead,
    is_dirty,
    is_live,
    neighbours,
    replicas_of,
    spec_changed,
    successor,
    was_placed,
    was_rejected_by_node,
)
from manager.rules.update_order import is_ordered, is_safe
from manager.state.store import Event, EventKind, Slot, Transaction, View, slot_of
from manager.state.worklist import Worklist
from manager.stops.gate import stop

MAX_WRITES = 200
"""The maximum number of writes in one step."""
MAX_CHECKS = 1_000
"""The maximum number of slots that one step scans after services have changed."""


class UpdateSupervisor:
    """Implements `manager.state.controller_runner.Controller`.

    After a change of a service's spec, all its slots are scanned. Later, only the slots of changed tasks are checked.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._services: Worklist[str] = Worklist()
        """Services to scan."""
        self._unscanned: deque[tuple[str, Slot]] = deque()
        """Remaining slots of the service that is being scanned."""
        self._rollouts: dict[str, Rollout] = {}
        self._changed: Worklist[str] = Worklist()
        """Services whose rollout may continue."""
        self._outdated = OutdatedNodes()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._outdated = OutdatedNodes.of(tx)
        self._services.extend(service.id for service in tx.services())
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event, now)
        self._check_timers(tx, now)
        self._scan(tx, now)
        begin = tx.mark
        while not self._unscanned and self._changed and tx.mark - begin < MAX_WRITES and not tx.is_full:
            self._advance(tx, self._changed.pop(), begin + MAX_WRITES, now)
        if self._services or self._unscanned or self._changed:
            return now
        times = (rollout.slots.timers.next for rollout in self._rollouts.values())
        return min(filter(None, times), default=None)

    def _observe(self, tx: Transaction, event: Event, now: int) -> None:
        item = event.object
        if isinstance(item, Task):
            self._update_slot(tx, main_task_of(tx, item).service_id, slot_of(item), now)
            if item.status.state is TaskState.COMPLETE and has_succeeded_after_pause(tx, item.service_id, now):
                self._services.add(item.service_id)
        elif isinstance(item, Service):
            if event.kind is EventKind.DELETE:
                self._rollouts.pop(item.id, None)
                others = (main_of(tx, item), *sidecars_of(tx, item.spec.name))
                self._services.extend(other.id for other in others if other is not None)
            elif spec_changed(event):
                if is_sidecar(item) or not self._keeps_tasks(event.old, item):
                    self._services.add(item.id)
                if isinstance(event.old, Service) and (former := main_of(tx, event.old)) is not None:
                    self._services.add(former.id)
        elif isinstance(item, Node) and node_changed(event):
            self._check_node(tx, item, now)
            self._check_waiting()
        elif isinstance(item, Volume):
            self._check_waiting()

    def _check_waiting(self) -> None:
        """Continue the rollouts that may have waited for the node, move or backup of another slot."""
        for service_id, rollout in self._rollouts.items():
            if isinstance(rollout, QuorumRollout) or rollout.slots.count(Trait.HELD):
                self._changed.add(service_id)

    def _keeps_tasks(self, old: StoreObject | None, service: Service) -> bool:
        """Return whether the change from `old` to `service` keeps all tasks up to date, for example if only the number
        of replicas differs.

        Return false after an unfinished update, because tasks may already be outdated then.
        """
        if not isinstance(old, Service) or service.id in self._rollouts or is_unfinished(old) or is_unfinished(service):
            return False
        if needs_route_address(service.spec.task) and not needs_route_address(old.spec.task):
            return False
        if changes_readiness_check(old.spec.task, service.spec.task):
            return False
        return (old.spec.task, old.spec.endpoint) == (service.spec.task, service.spec.endpoint)

    def _check_node(self, tx: Transaction, node: Node, now: int) -> None:
        """Check the tasks on a changed node.

        Updates skip global tasks on a node that accepts no new tasks. When the node accepts tasks again, its outdated
        tasks must be replaced.
        """
        for task in list(tx.tasks_of_node(node.id)):
            if task.slot:
                self._update_slot(tx, task.service_id, task.slot, now)
            if task.slot or not is_live(task):
                continue
            service = tx.service(task.service_id)
            if task.service_id in self._rollouts:
                self._update_slot(tx, task.service_id, node.id, now)
            elif service is not None and is_usable(node) and is_dirty(tx, task, service):
                self._services.add(task.service_id)

    def _check_timers(self, tx: Transaction, now: int) -> None:
        for service_id, rollout in list(self._rollouts.items()):
            for slot in rollout.slots.timers.take_due(now):
                self._update_slot(tx, service_id, slot, now)

    def _update_slot(self, tx: Transaction, service_id: str, slot: Slot, now: int) -> None:
        rollout, service = self._rollouts.get(service_id), tx.service(service_id)
        if rollout is not None and service is not None and rollout.version == service.spec_version:
            rollout.update(tx, service, slot, config_of(tx, service), now)
            self._changed.add(service_id)

    def _scan(self, tx: Transaction, now: int) -> None:
        """Check the slots of changed services, at most `MAX_CHECKS` in one step."""
        for _ in range(MAX_CHECKS):
            if self._unscanned:
                service_id, slot = self._unscanned.popleft()
                self._update_slot(tx, service_id, slot, now)
            elif self._services:
                self._start_rollout(tx, self._services.pop(), now)
            else:
                return

    def _start_rollout(self, tx: Transaction, service_id: str, now: int) -> None:
        service = tx.service(service_id)
        if service is None or service.spec.mode.is_job or service.trial is not None or self._outdated.hold_up(service):
            self._rollouts.pop(service_id, None)
            return
        if is_sidecar(service):
            self._rollouts.pop(service_id, None)
            if (main := main_of(tx, service)) is not None and not is_sidecar(main):
                self._services.add(main.id)
            elif is_unfinished(service):
                write_status(tx, service, None)
            return
        service = include_sidecars(tx, service, now)
        former = self._rollouts.get(service_id)
        kind = _kind_of_rollout(service)
        starting = former.slots.having(Phase.STARTING) if former else ()
        self._rollouts[service_id] = kind(service.spec_version, starting)
        self._unscanned.extend((service_id, slot) for slot in tx.slots(service_id))
        self._changed.add(service_id)

    def _advance(self, tx: Transaction, service_id: str, limit: int, now: int) -> None:
        """Continue the service's rollout until `tx.mark`, the number of writes, reaches `limit`."""
        rollout, service = self._rollouts.get(service_id), tx.service(service_id)
        if rollout is None or service is None or service.trial is not None:
            return
        state, config = state_of(service), config_of(tx, service)
        for slot in list(rollout.slots.having(Trait.HELD)):
            rollout.update(tx, service, slot, config, now)
        rolling = state in ROLLING
        failed = rollout.failure(config) if rolling and config.failure_action is not FailureAction.CONTINUE else None
        overlaps = rollout.slots.count(Trait.OVERLAPPING) > 0
        if state in HALTED and overlaps:
            return  # the rollout still has to stop old tasks once their replacements run
        begins = rollout.dirty or overlaps or (rollout.slots.count(Trait.RETRIED) and state is UpdateState.UNKNOWN)
        if state in HALTED or not (rolling or begins):
            if has_succeeded_after_pause(tx, service_id, now):
                finish(tx, service, now)
            del self._rollouts[service_id]
        elif failed is not None:
            fail(tx, service, failed, now)
            self._services.add(service_id)
        elif not rollout.done:
            if not rolling:
                service = begin(tx, service, now)
            service = wait_for(tx, service, rollout.waiting_reason(tx, service))
            self._replace_dirty(tx, service, rollout, limit, now)
        elif _has_all_slots(tx, service, now):
            if service.update_status is not None:  # an update that has found nothing to replace has never begun
                finish(tx, service, now)
            del self._rollouts[service_id]

    def _replace_dirty(self, tx: Transaction, service: Service, rollout: Rollout, limit: int, now: int) -> None:
        config = config_of(tx, service)
        while rollout.dirty and not service.is_stopped:
            slot = rollout.next_slot(tx, service, config)
            if slot is None:
                return
            if tx.mark >= limit:
                self._changed.add(service.id)
                return
            self._replace(tx, service, tx.tasks_of_slot(service.id, slot), config, now)
            rollout.begin(slot)

    def _replace(
        self, tx: Transaction, service: Service, tasks: Sequence[Task], config: UpdateConfig, now: int
    ) -> None:
        """Give the slot a new task, and stop all old ones that need not wait for it."""
        old = in_order(filter(holds_slot, tasks))
        kept = _most_advanced(old)
        last = in_order(tasks)[-1]
        is_retry = last.spec_version == service.spec_version and (last.is_excused or was_rejected_by_node(last))
        new = successor(service, last if is_retry else kept, self._ids, now)  # a retry continues the count of failures
        start_first = config.order is UpdateOrder.START_FIRST
        if start_first:
            new = replace(new, desired_state=TaskState.RUNNING, replaces="")
        elif is_safe(tx, service):
            new = replace(new, replaces=_with_room(tasks).id)
        tx.create(new)
        for task in old:
            # A task with the desired state READY has not been started. Neither has one that waits for dependencies.
            if task is not kept or _is_surplus(tx, service, task):
                stop(tx, task, StopReason.UNDONE)
            elif start_first and _would_end_outage(tx, service, task):
                if not task.replaces:  # a prepared successor starts when its predecessor has stopped
                    start_task(tx, service, task)
            elif not start_first or task.desired_state < TaskState.RUNNING or service.wait_reason:
                stop(tx, task, StopReason.UPDATE, now)


def _is_surplus(view: View, service: Service, task: Task) -> bool:
    """Return whether the task is still starting while another one serves in its slot. It would only take up room."""
    if condition_of(view, task) is not Condition.STARTING or not is_safe(view, service):
        return False
    return any(serves(view, other) for other in neighbours(view, task))


def _would_end_outage(view: View, service: Service, task: Task) -> bool:
    """Return whether the task only waits for the restart delay, or for a stop. The new image may take long."""
    only_waits = task.desired_state is TaskState.READY and was_placed(task)
    goes_forward = state_of(service) is not UpdateState.ROLLBACK_STARTED and not service.wait_reason
    return only_waits and goes_forward and is_safe(view, service)


def _most_advanced(tasks: Sequence[Task]) -> Task:
    """Return the first task that runs, or else the first task."""
    return next((task for task in tasks if task.status.state is TaskState.RUNNING), tasks[0])


def _with_room(tasks: Sequence[Task]) -> Task:
    """Return the task of a slot whose room its next task takes: a live one with a node, or else one that stops.

    The gate keeps a live one until the next task is prepared, even if it has not started yet.
    """
    present = in_order(task for task in tasks if not is_dead(task) and not task.is_standby)
    return _most_advanced([task for task in present if is_live(task) and was_placed(task)] or present)


def _kind_of_rollout(service: Service) -> type[Rollout]:
    if quorum_of(service):
        return QuorumRollout
    downwards = is_ordered(service.spec) and state_of(service) is not UpdateState.ROLLBACK_STARTED
    return OrderedRollout if downwards else Rollout


def _has_all_slots(tx: Transaction, service: Service, now: int) -> bool:
    """Return whether all slots are filled. In a rollback, slots can be empty because tasks failed during the update."""
    if service.spec.mode is not ServiceMode.REPLICATED or service.is_stopped:
        return True
    filled = sum(is_filled(tx, service, tasks, now) for tasks in tx.slots(service.id).values())
    return filled >= replicas_of(service)
