"""Tracks each slot of a service in a rolling update.

The time to process an event of one task must not depend on the number of replicas.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from heapq import heappop, heappush
from itertools import chain

from core.clock import SECOND
from core.model import (
    Availability,
    Node,
    NodeState,
    Service,
    Task,
    TaskState,
    UpdateConfig,
    UpdateFailure,
    UpdateOrder,
    UpdateState,
)
from core.settings.stops import StopReason
from core.units import format_duration
from manager.orchestrator.ordered import waits_for_slot
from manager.orchestrator.restart import delay_of, may_replace
from manager.orchestrator.retries import backoff_end, is_excused
from manager.orchestrator.slot_states import Phase, SlotState, SlotTable, Trait
from manager.orchestrator.update_details import early_end, task_problem
from manager.orchestrator.update_status import state_of
from manager.rules.bindings import bindings_of
from manager.rules.conditions import group_serves
from manager.rules.nodes import is_usable, must_leave
from manager.rules.releases import is_timed_by_release
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import (
    awaits_stop_of,
    ended_by_itself,
    holds_slot,
    in_order,
    is_dirty,
    is_live,
    is_skipped,
    is_unplaceable,
    is_wanted,
    newest,
    run_time,
    suits_group,
    was_placed,
)
from manager.rules.transfers import last_wait_for_data
from manager.rules.update_order import goes_on_without
from manager.rules.waits import is_awaited_to_complete, may_still_run
from manager.scheduler.fits import could_replace
from manager.state.store import Slot, Transaction, View
from manager.stops.gate import stop
from manager.stops.guards import Awaited

DEFAULT_MONITOR = 5 * SECOND
GROUP_DELAY = 3 * SECOND
"""The least delay after a group with sidecars. A sidecar without a health check counts as running even if it ends at
once, and its agent may hold the failure back (see worker.tasks.groups)."""
PLACEMENT_LIMIT = 600 * SECOND
"""A new task that has found no node for this time counts as failed."""
_NEVER_TOOK_OVER = (StopReason.NOT_NEEDED, StopReason.UNDONE)


@dataclass(frozen=True, slots=True)
class SlotCheck:
    """The inputs of one check of a slot."""

    tx: Transaction
    service: Service
    config: UpdateConfig
    now: int
    slot: Slot
    tasks: Sequence[Task]
    live: Sequence[Task]
    former: Task | None
    """The newest task that has had the slot, with another spec version than the update's."""

    @property
    def is_rollback(self) -> bool:
        return state_of(self.service) is UpdateState.ROLLBACK_STARTED

    def has_node_that(self, test: Callable[[Node | None], bool]) -> bool:
        """Return whether the slot is a node of a global service, and this node passes `test`."""
        return isinstance(self.slot, str) and test(self.tx.node(self.slot))


class Rollout:
    """The update of one service to one spec version.

    The parameter `starting` contains slots in which an earlier, unfinished update has started a task.
    """

    def __init__(self, version: int, starting: Iterable[Slot] = ()) -> None:
        self.version = version
        self.slots = SlotTable()
        self._included: set[Slot] = set()
        """All slots that this update has replaced or has to replace."""
        self._unplaced_before: set[Slot] = set()
        """Slots whose task had no node before the update."""
        self._updated: set[Slot] = set()
        """Slots whose delay and monitoring are over."""
        self._since: dict[Slot, tuple[str, int]] = {}
        """Maps slots to the new task's id, and the time (ns) when this task was first seen running."""
        self._failed: dict[Slot, UpdateFailure] = {}
        for slot in starting:
            self._included.add(slot)
            self.begin(slot)

    @property
    def dirty(self) -> Collection[Slot]:
        return self.slots.having(Phase.DIRTY)

    @property
    def done(self) -> bool:
        return not self.slots.count(Phase.DIRTY, Phase.STARTING, Phase.DELAYED, Phase.MONITORED, Phase.DISCONNECTED)

    def next_slot(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        """Return one of the dirty slots that may be replaced now."""
        return self.next_dirty() if self.capacity(config) > 0 else self.next_exchange(tx, service, config)

    def waiting_reason(self, view: View, service: Service) -> str:
        """Return a task's id and why it waits; empty if none does."""
        task = self.slots.first_waiting_task(Trait.WAITING)
        if task is not None:
            return f"{task.id} waits: {task.status.err}"
        return next((state.wait for state in self.slots.having(Trait.OVERLAPPING).values()), "")

    def capacity(self, config: UpdateConfig) -> int:
        """Return how many more slots may be updated now."""
        if config.parallelism == 0:
            return len(self.dirty)
        busy = self.slots.count(Phase.STARTING, Phase.DELAYED) - self.slots.count(Trait.OVERDUE)
        return max(0, config.parallelism - busy)

    def next_exchange(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        """Return a slot that may be updated although `capacity` is 0.

        The number of running tasks must not decrease. So return a slot whose old task has no node. Or return a slot
        whose old task blocks a new task of another slot: when the old task stops, that new task can run instead.
        """
        uncounted = min(self.slots.count(Trait.UNPLACEABLE), self._allowed_unplaced())
        busy = self.slots.count(Phase.STARTING, Phase.DELAYED) - uncounted
        if config.order is UpdateOrder.START_FIRST or uncounted <= 0 or busy >= config.parallelism:
            return None
        blocked = self.slots.first_waiting_task(Trait.UNPLACEABLE)
        assert blocked is not None
        anywhere = replace(blocked, node_id="")
        is_bound = bool(bindings_of(tx, service, anywhere.slot))  # then it cannot run in the place of another task
        seen = set()
        for slot in chain(self.slots.having(Trait.UNSETTLED), self.dirty):
            for old in filter(holds_slot, tx.tasks_of_slot(service.id, slot)):
                if not was_placed(old):
                    return slot
                if old.node_id not in seen and not is_bound:
                    seen.add(old.node_id)
                    if could_replace(tx, anywhere, old):
                        return slot
        return None

    def next_dirty(self) -> Slot:
        """Return the next slot to replace. Slots whose task is still starting come first."""
        return next(iter(self.slots.having(Trait.UNSETTLED) or self.dirty))

    def failure(self, config: UpdateConfig) -> UpdateFailure | None:
        """Return the last failure if more slots have failed than the configuration allows."""
        if len(self._failed) <= config.max_failure_ratio * len(self._included):
            return None
        return next(reversed(self._failed.values()))

    def begin(self, slot: Slot) -> None:
        self.slots.put(slot, SlotState(Phase.STARTING))

    def update(self, tx: Transaction, service: Service, slot: Slot, config: UpdateConfig, now: int) -> None:
        """Determine the slot's state. Keep only one new task, and stop the old task when the new task runs."""
        was_starting = slot in self.slots.having(Phase.STARTING)
        self.slots.remove(slot)
        tasks = tx.tasks_of_slot(service.id, slot)
        if tasks and waits_for_slot(tasks[-1]):
            return  # manager.orchestrator.ordered keeps the task up to date
        live = [task for task in tasks if holds_slot(task)]
        earlier = (task for task in tasks if task.spec_version != self.version)
        former = newest(task for task in earlier if task.stop_reason not in _NEVER_TOOK_OVER)
        check = SlotCheck(tx, service, config, now, slot, tasks, live, former)
        self._record_former_placement(check)
        is_replaced = self._has_replaced_task(check)
        if is_replaced:
            self._included.add(slot)
        if slot in self._included:
            self._record_failure(check)
        self.slots.put(slot, self._next_state(check, is_replaced or was_starting))

    def _allowed_unplaced(self) -> int:
        """Return how many more new tasks may lack a node. An update must not raise the number of such tasks."""
        return len(self._unplaced_before) - self.slots.count(Phase.STILL_UNPLACED, Phase.EXCUSED)

    def _record_former_placement(self, check: SlotCheck) -> None:
        if not any(map(is_wanted, check.tasks)):
            self._unplaced_before.discard(check.slot)  # the slot was removed, or its node was lost
        elif check.former is not None and not was_placed(check.former):
            self._unplaced_before.add(check.slot)

    def _has_replaced_task(self, check: SlotCheck) -> bool:
        """Return whether this update, or an earlier one that it continues, has replaced a task of the slot."""
        if len(check.tasks) <= 1:
            return False
        if any(task.spec_version == self.version for task in check.tasks):
            return True
        return any(not is_live(task) and is_dirty(check.tx, task, check.service) for task in check.tasks)

    def _record_failure(self, check: SlotCheck) -> None:
        if check.slot in self._failed:
            return
        failed = _failed_task(check, self.version)
        if failed is not None:
            self._failed[check.slot] = early_end(failed)

    def _next_state(self, check: SlotCheck, was_replaced: bool) -> SlotState:
        # The orchestrators handle lost nodes and empty slots.
        if check.has_node_that(must_leave):
            return SlotState()
        if not check.live:
            if check.is_rollback and any(map(is_wanted, check.tasks)):
                return SlotState(Phase.STARTING)  # a rollback ends only when all slots run
            if any(is_excused(check.tx, check.service, task) for task in check.tasks if is_wanted(task)):
                return SlotState(Phase.STARTING)  # the next try waits for a delay
            return SlotState()
        current = _current_tasks(check)
        if not current:
            self._included.add(check.slot)
            state = self._with_outdated_task(check)
            if len(check.live) > 1:
                state.traits.add(Trait.OVERLAPPING)
            return state
        is_ready = group_serves if len(check.live) > 1 else _has_started
        running = next((task for task in current if is_ready(check.tx, task)), None)
        kept = running or current[0]
        for task in current:
            if task is not kept:
                stop(check.tx, task, StopReason.NOT_NEEDED)
        if running is None:
            return _with_stop_first(check, kept, self._while_starting(check, current, was_replaced))
        for task in check.live:
            if task is not kept:
                stop(check.tx, task, StopReason.UPDATE if _is_older(task, kept) else StopReason.UNDONE, check.now)
        if was_replaced and check.slot not in self._updated:
            return self._while_running(check, running)
        return SlotState()

    def _with_outdated_task(self, check: SlotCheck) -> SlotState:
        is_up = all(_has_started(check.tx, task) for task in check.live)
        if check.has_node_that(_is_disconnected):
            return SlotState(Phase.DISCONNECTED if is_up else Phase.STARTING)
        if check.has_node_that(lambda node: not _accepts(check, node)):
            return SlotState()
        retry_at = _retry_time(check)
        if check.now < retry_at:
            return SlotState(Phase.DELAYED, check_at=retry_at)
        if is_up:
            return SlotState(Phase.DIRTY)
        return SlotState(Phase.DIRTY, {Trait.UNSETTLED})

    def _while_starting(self, check: SlotCheck, current: Sequence[Task], was_replaced: bool) -> SlotState:
        """Return the state of a slot whose `current` tasks are up to date, but do not run yet."""
        state = SlotState()
        overlaps = len(check.live) > len(current)
        if overlaps:
            state.traits.add(Trait.OVERLAPPING)
        is_new = was_replaced or overlaps or check.is_rollback
        lacks_node = all(task.status.state < TaskState.ASSIGNED for task in current)
        is_skipped = lacks_node and check.has_node_that(_is_unusable) and not check.has_node_that(_is_disconnected)
        if is_new and not is_skipped and not goes_on_without(check.tx, check.service, check.slot, check.is_rollback):
            state.phase = Phase.STARTING
            if _is_retried(check):
                state.traits.add(Trait.RETRIED)
            return self._with_placement(check, state)
        if lacks_node and check.slot in self._unplaced_before:
            state.phase = Phase.STILL_UNPLACED
        return state

    def _with_placement(self, check: SlotCheck, state: SlotState) -> SlotState:
        """Return the `state` of a starting slot, with what follows if no node can take its new task.

        The old task may use resources that the new task needs. So PLACEMENT_LIMIT begins when the old task has ended.
        """
        task = next(filter(is_unplaceable, check.live), None)
        if task is None:
            return state
        state.waiting_task = task
        state.traits.add(Trait.WAITING)
        ended = [other for other in check.tasks if not is_live(other)]
        if any(may_still_run(check.tx, other) for other in ended):  # its room may be all that is missing
            return state
        state.traits.add(Trait.UNPLACEABLE)
        deadline = _unplaceable_since(check, task, ended) + PLACEMENT_LIMIT
        if check.now < deadline:
            state.check_at = deadline
            return state
        has_run_elsewhere = self._updated or self.slots.count(Phase.DELAYED, Phase.MONITORED)
        has_old_task = any(map(was_placed, check.live))
        # The new spec works, and as many tasks lacked a node before the update.
        if has_run_elsewhere and not has_old_task and self._allowed_unplaced() > 0:
            return SlotState(Phase.EXCUSED)
        if is_timed_by_release(check.tx, check.service):  # the release has its own time limit
            state.check_at = check.now + PLACEMENT_LIMIT
            return state
        state.traits.add(Trait.OVERDUE)
        limit = format_duration(PLACEMENT_LIMIT)
        self._failed[check.slot] = task_problem(task, f"has found no node for {limit}: {task.status.err}")
        return state

    def _while_running(self, check: SlotCheck, task: Task) -> SlotState:
        """Return the state of a slot whose new `task` runs."""
        sidecars = list(filter(is_live, tasks_beside(check.tx, task)))
        started = self._running_since(check, task, sidecars)
        monitor = _monitor(check.config)
        delay = check.config.delay
        if sidecars:
            delay = max(delay, min(GROUP_DELAY, monitor))
        if check.now < started + delay:
            return SlotState(Phase.DELAYED, check_at=started + delay)
        if check.now < started + monitor:
            return SlotState(Phase.MONITORED, check_at=started + monitor)
        self._updated.add(check.slot)
        return SlotState()

    def _running_since(self, check: SlotCheck, task: Task, sidecars: Sequence[Task]) -> int:
        known_id, since = self._since.get(check.slot, ("", 0))
        if known_id != task.id:
            since = max(member.meta.updated_at or check.now for member in (task, *sidecars))
            self._since[check.slot] = (task.id, since)
        return since


class OrderedRollout(Rollout):
    """The update of an ordered service: one slot at a time, from the highest slot downwards.

    Slots whose task does not run are replaced at once. Otherwise a slot that never gets healthy could not be
    repaired while a higher slot, which may depend on it, fails to start.
    """

    def __init__(self, version: int, starting: Iterable[Slot] = ()) -> None:
        super().__init__(version, starting)
        self._heap: list[int] = []
        """The negated numbers of the dirty slots, and of slots that were dirty."""

    def capacity(self, config: UpdateConfig) -> int:
        if self.slots.count(Trait.UNSETTLED):
            return 0
        return super().capacity(replace(config, parallelism=1))

    def next_exchange(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        return next(iter(self.slots.having(Trait.UNSETTLED)), None)

    def next_dirty(self) -> Slot:
        while -self._heap[0] not in self.dirty:
            heappop(self._heap)
        return -self._heap[0]

    def _with_outdated_task(self, check: SlotCheck) -> SlotState:
        state = super()._with_outdated_task(check)
        if state.phase is Phase.DIRTY:
            heappush(self._heap, -int(check.slot))
            if not any(may_still_run(check.tx, task) for task in check.live):
                state.traits.add(Trait.UNSETTLED)  # its task waits for a node that is down
        return state


def _current_tasks(check: SlotCheck) -> list[Task]:
    """Return the live tasks that are up to date; none if the slot's old task has to stop before they can run.

    If the order was start-first before and is stop-first now, a new task can already exist and wait for resources that
    the old task still uses.
    """
    current = [task for task in check.live if not is_dirty(check.tx, task, check.service)]
    must_stop_old_task = len(current) < len(check.live) and check.config.order is UpdateOrder.STOP_FIRST
    if must_stop_old_task and all(task.status.state < TaskState.RUNNING and not task.replaces for task in current):
        return []
    return current


def _with_stop_first(check: SlotCheck, new: Task, state: SlotState) -> SlotState:
    """Stop the old tasks for which the `new` one waits. Return `state`, with what such a stop waits for."""
    for old in check.live if new.replaces else ():
        if not awaits_stop_of(new, old):
            continue
        wait = stop(check.tx, old, StopReason.UPDATE, check.now)
        if wait is None:
            continue
        if state.phase is Phase.IDLE:  # the update must not end before this stop
            state.phase = Phase.STARTING
        state.wait = f"{old.id} waits: {wait.text}"
        state.check_at = state.check_at or wait.check_at
        if wait.awaited is not Awaited.SUCCESSOR:
            state.traits.add(Trait.HELD)
    return state


def _is_older(task: Task, other: Task) -> bool:
    return task.spec_version <= other.spec_version


def _failed_task(check: SlotCheck, version: int) -> Task | None:
    """Return a task of the update to `version` that did not start or has ended early, or such a sidecar."""
    monitor = _monitor(check.config)
    for task in check.tasks:
        if task.is_leaving or is_excused(check.tx, check.service, task):
            continue
        is_own = task.spec_version == version
        if is_own and _has_ended_within(task, monitor):
            if _has_completed_as_meant(check.tx, check.service, task, check.tasks, check.now):
                continue
            return task
        for sidecar in tasks_beside(check.tx, task):
            if _has_ended_within(sidecar, monitor) and (is_own or _is_adopted(check.tx, check.service, task, sidecar)):
                return sidecar
    return None


def _has_ended_within(task: Task, duration: int) -> bool:
    return ended_by_itself(task) and run_time(task.status) <= duration


def _is_retried(check: SlotCheck) -> bool:
    former = check.former
    if former is None or former.desired_state >= TaskState.REMOVE or not ended_by_itself(former):
        return False
    return is_dirty(check.tx, former, check.service) and may_replace(check.tx, check.service, former, check.now)


def _unplaceable_since(check: SlotCheck, task: Task, ended: Iterable[Task]) -> int:
    """Return the latest of these times (ns): the update's start, the task's creation, the ends of earlier tasks.

    A move or restore of the task's volumes counts too.
    """
    status = check.service.update_status
    times = [other.meta.updated_at for other in ended]
    times.append(task.meta.created_at or check.now)
    times.append(last_wait_for_data(check.tx, check.service, task, check.now))
    times.append(status.started_at if status else check.now)
    return max(times)


def _has_started(view: View, task: Task) -> bool:
    """Return whether the task and its sidecars have reached RUNNING, and wait for no smoke test.

    Sidecars that are not restarted never would.
    """
    group = (task, *filter(is_wanted, tasks_beside(view, task)))
    return not task.is_untested and all(member.status.state is TaskState.RUNNING for member in group)


def _is_adopted(tx: Transaction, service: Service, task: Task, sidecar: Task) -> bool:
    """Return whether the sidecar has failed during this update, in an up-to-date group that an earlier update made.

    A failed main task would get the update's spec version with its restart, but a sidecar restarts alone.
    """
    status = service.update_status
    is_recent = status is not None and sidecar.meta.updated_at >= status.started_at
    return is_recent and is_live(task) and not is_dirty(tx, task, service) and sidecar.desired_state < TaskState.REMOVE


def _has_completed_as_meant(tx: Transaction, service: Service, task: Task, slot: Sequence[Task], now: int) -> bool:
    """Return whether the task has ended with exit code 0, and its service runs once, such as a database's migration.

    The restart policy alone does not tell, because servers use `on-failure` too.
    """
    if task.status.state is not TaskState.COMPLETE or may_replace(tx, service, task, now):
        return False
    earlier = newest(other for other in slot if other.spec_version != task.spec_version)
    if earlier is not None and earlier.status.state is TaskState.COMPLETE:
        return True
    return is_awaited_to_complete(tx, service)


def has_succeeded_after_pause(tx: Transaction, service_id: str, now: int) -> bool:
    """Return whether a failed try has paused the update of a service that runs once, and later tries have completed."""
    service = tx.service(service_id)
    if service is None or state_of(service) is not UpdateState.PAUSED:
        return False
    slots = tx.slots(service_id)
    for tasks in slots.values():
        current = (task for task in tasks if not is_dirty(tx, task, service))
        if not any(_has_completed_as_meant(tx, service, task, tasks, now) for task in current):
            return False
    return bool(slots)


def _is_disconnected(node: Node | None) -> bool:
    return node is not None and node.status.state is NodeState.UNKNOWN and node.spec.availability is Availability.ACTIVE


def _accepts(check: SlotCheck, node: Node | None) -> bool:
    """Return whether the node gets a new task of a global service. If not, the orchestrator stops the old one."""
    if node is None or not is_usable(node):
        return False
    return suits_group(check.tx, node, check.service) and not is_skipped(check.tx, node, check.service)


def _is_unusable(node: Node | None) -> bool:
    return not is_usable(node)


def _monitor(config: UpdateConfig) -> int:
    """Return how long a new task is monitored (ns)."""
    return max(config.delay, config.monitor or DEFAULT_MONITOR)


def _retry_time(check: SlotCheck) -> int:
    """Return when (ns) a failed new task may be replaced."""
    version = check.service.spec_version
    failed = [task for task in check.tasks if ended_by_itself(task) and task.spec_version == version]
    if not failed:
        return check.now
    delay_end = max(task.meta.updated_at or check.now for task in failed) + delay_of(check.service)
    return max(delay_end, backoff_end(check.tx, check.service, in_order(failed)[-1], check.now))
