"""Tracks each slot of a service in a rolling update.

The time to process an event of one task must not depend on the number of replicas.
"""

from collections import OrderedDict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from heapq import heappop, heappush
from itertools import chain

from core.clock import SECOND
from core.model import (
    Availability,
    DependencyCondition,
    Node,
    NodeState,
    Service,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from core.units import format_duration
from manager.orchestrator.ordered import waits_for_slot
from manager.orchestrator.restart import delay_of, may_replace, may_still_run
from manager.orchestrator.update_status import early_end, state_of
from manager.queries.bindings import bindings_of
from manager.queries.nodes import is_usable, must_leave
from manager.queries.sidecars import sidecars_run, tasks_beside
from manager.queries.tasks import ended_by_itself, is_dirty, is_live, is_wanted, newest, run_time, want, was_placed
from manager.scheduler.verdicts import could_replace
from manager.state.store import Slot, Transaction
from manager.state.worklist import Timers

DEFAULT_MONITOR = 5 * SECOND
GROUP_DELAY = 3 * SECOND
"""The least delay after a group with sidecars. A sidecar without a health check counts as running even if it ends at
once, and its agent may hold the failure back (see worker.tasks.groups)."""
PLACEMENT_LIMIT = 600 * SECOND
"""A new task that has found no node for this time counts as failed."""


class Rollout:
    """The update of one service to one spec version.

    A slot is in at most one of these states: `dirty`, `starting`, `delayed`, `monitored` or `disconnected`. The
    parameter `starting` contains slots in which an earlier, unfinished update has started a task.
    """

    def __init__(self, version: int, starting: Iterable[Slot] = ()) -> None:
        self.version = version
        # An OrderedDict finds its first key quickly, even after many deletions.
        self.dirty: OrderedDict[Slot, None] = OrderedDict()
        """Slots whose task has to be replaced."""
        self._unsettled: OrderedDict[Slot, None] = OrderedDict()
        """The dirty slots whose task is still starting."""
        self.starting = set(starting)
        """Slots whose new task does not run yet."""
        self.overlapping: set[Slot] = set()
        """The starting slots that keep their old task until the new task runs."""
        self.retried: set[Slot] = set()
        """The starting slots whose old task had ended, and would have been replaced even without an update."""
        self.delayed: set[Slot] = set()
        """Slots that were updated and wait for the end of the configured delay, or whose failed task may not be
        replaced yet."""
        self.monitored: set[Slot] = set()
        """Slots whose delay is over, but whose new task is still monitored for failures."""
        self.disconnected: set[Slot] = set()
        """Slots of a global service whose node has not connected to the new leader yet."""
        self.timers: Timers[Slot] = Timers()
        """When to check each slot again."""
        self.waiting: dict[Slot, Task] = {}
        """New tasks that no node can take."""
        self._unplaceable: dict[Slot, Task] = {}
        """The waiting tasks in slots whose old task has ended."""
        self._unplaced_before: set[Slot] = set()
        """Slots whose task had no node before the update."""
        self._still_unplaced: set[Slot] = set()
        """The slots of `_unplaced_before` whose task is up to date, but still has no node."""
        self._excused: set[Slot] = set()
        """Slots that the update no longer waits for, although their new task has no node."""
        self._overdue: set[Slot] = set()
        """Starting slots whose new task has had no node for PLACEMENT_LIMIT."""
        self._updated: set[Slot] = set()
        """Slots whose delay and monitoring are over."""
        self._since: dict[Slot, tuple[str, int]] = {}
        """Maps slots to the new task's id, and the time (ns) when this task was first seen running."""
        self._slots: set[Slot] = set(self.starting)
        """All slots that this update has replaced or has to replace."""
        self._failed: dict[Slot, str] = {}
        """Maps failed slots to messages."""

    @property
    def done(self) -> bool:
        return not (self.dirty or self.starting or self.delayed or self.monitored or self.disconnected)

    @property
    def _allowed_unplaced(self) -> int:
        """How many new tasks may have no node. An update must not increase the number of tasks without a node."""
        return len(self._unplaced_before) - len(self._still_unplaced)

    def capacity(self, config: UpdateConfig) -> int:
        """Return how many more slots may be updated now."""
        if config.parallelism == 0:
            return len(self.dirty)
        return max(0, config.parallelism + len(self._overdue) - len(self.starting) - len(self.delayed))

    def next_exchange(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        """Return a slot that may be updated although `capacity` is 0.

        The number of running tasks must not decrease. So return a slot whose old task has no node. Or return a slot
        whose old task blocks a new task of another slot: when the old task stops, that new task can run instead.
        """
        spared = min(len(self._unplaceable), self._allowed_unplaced - len(self._excused))
        busy = len(self.starting) + len(self.delayed) - spared
        if config.order is UpdateOrder.START_FIRST or spared <= 0 or busy >= config.parallelism:
            return None
        anywhere = replace(next(iter(self._unplaceable.values())), node_id="")
        is_bound = bool(bindings_of(tx, service, anywhere.slot))  # then it cannot run in the place of another task
        seen = set()
        for slot in chain(self._unsettled, self.dirty):
            for old in filter(is_live, tx.tasks_of_slot(service.id, slot)):
                if not was_placed(old):
                    return slot
                if old.node_id not in seen and not is_bound:
                    seen.add(old.node_id)
                    if could_replace(tx, anywhere, old):
                        return slot
        return None

    def next_dirty(self) -> Slot:
        """Return the next slot to replace. Slots whose task is still starting come first."""
        return next(iter(self._unsettled or self.dirty))

    def failure(self, config: UpdateConfig) -> str | None:
        """Return the last failure if more slots have failed than the configuration allows."""
        if len(self._failed) <= config.max_failure_ratio * len(self._slots):
            return None
        return next(reversed(self._failed.values()))

    def update(self, tx: Transaction, service: Service, slot: Slot, config: UpdateConfig, now: int) -> None:
        """Determine the slot's state. Keep only one new task, and stop the old task when the new task runs."""
        was_starting = slot in self.starting
        self._reset(slot)
        tasks = tx.tasks_of_slot(service.id, slot)
        if tasks and waits_for_slot(tasks[-1]):
            return  # manager.orchestrator.ordered keeps the task up to date
        former = newest(task for task in tasks if task.spec_version != self.version)
        if not any(map(is_wanted, tasks)):
            self._unplaced_before.discard(slot)  # the slot was removed, or its node was lost
        elif former is not None and not was_placed(former):
            self._unplaced_before.add(slot)
        replaced = len(tasks) > 1 and self._has_been_updated(tx, service, tasks)
        if replaced or slot in self._slots:
            self._slots.add(slot)
            self._check_failure(tx, service, slot, tasks, _monitor(config), now)
        live = [task for task in tasks if is_live(task)]
        node_lost = isinstance(slot, str) and must_leave(tx.node(slot))
        if not live or node_lost:
            # The orchestrators handle empty slots and lost nodes.
            if state_of(service) is UpdateState.ROLLBACK_STARTED and not node_lost and any(map(is_wanted, tasks)):
                self.starting.add(slot)  # a rollback ends only when all slots run
            return
        disconnected = isinstance(slot, str) and _is_disconnected(tx.node(slot))
        node_unusable = isinstance(slot, str) and not is_usable(tx.node(slot))
        current = [task for task in live if not is_dirty(tx, task, service)]
        if len(current) < len(live) and _needs_old_task_stopped(current, config):
            current = []
        if not current:
            self._slots.add(slot)
            is_starting = not all(_is_up(tx, task, has_rival=False) for task in live)
            if disconnected:
                (self.starting if is_starting else self.disconnected).add(slot)
            elif not node_unusable and not self._wait_until(
                slot, _retry_time(tx, service, tasks, now), now, self.delayed
            ):
                self.dirty[slot] = None
                if is_starting:
                    self._unsettled[slot] = None
            return
        was_replaced = was_starting or replaced
        running = next((task for task in current if _is_up(tx, task, has_rival=len(live) > 1)), None)
        for task in current:
            if task is not (running or current[0]):
                want(tx, task, TaskState.SHUTDOWN)
        if running is None:
            if len(live) > len(current):
                self.overlapping.add(slot)
            is_new = was_replaced or slot in self.overlapping or state_of(service) is UpdateState.ROLLBACK_STARTED
            lacks_node = all(task.status.state < TaskState.ASSIGNED for task in current)
            if is_new and not (lacks_node and node_unusable and not disconnected):
                self.starting.add(slot)
                if self._is_retried(tx, service, tasks, now):
                    self.retried.add(slot)
                self._check_placement(tx, service, slot, tasks, now)
            elif lacks_node and slot in self._unplaced_before:
                self._still_unplaced.add(slot)
            return
        for task in live:
            if task not in current:
                want(tx, task, TaskState.SHUTDOWN)
        if was_replaced and slot not in self._updated:
            sidecars = list(filter(is_live, tasks_beside(tx, running)))
            started = self._running_since(slot, (running, *sidecars), now)
            delay = max(config.delay, min(GROUP_DELAY, _monitor(config))) if sidecars else config.delay
            if not self._wait_until(slot, started + delay, now, self.delayed) and not self._wait_until(
                slot, started + _monitor(config), now, self.monitored
            ):
                self._updated.add(slot)

    def begin(self, slot: Slot) -> None:
        self._reset(slot)
        self.starting.add(slot)

    def _has_been_updated(self, tx: Transaction, service: Service, tasks: Sequence[Task]) -> bool:
        """Return whether this update, or an earlier one that it continues, has replaced a task."""
        if any(task.spec_version == self.version for task in tasks):
            return True
        return any(not is_live(task) and is_dirty(tx, task, service) for task in tasks)

    def _is_retried(self, tx: Transaction, service: Service, tasks: Sequence[Task], now: int) -> bool:
        former = newest(task for task in tasks if task.spec_version != self.version)
        return (
            former is not None
            and former.desired_state < TaskState.REMOVE
            and ended_by_itself(former)
            and is_dirty(tx, former, service)
            and may_replace(tx, service, former, now)
        )

    def _running_since(self, slot: Slot, group: Sequence[Task], now: int) -> int:
        """`group` is the new task, followed by its sidecars."""
        known = self._since.get(slot)
        if known is None or known[0] != group[0].id:
            known = self._since[slot] = (group[0].id, max(task.meta.updated_at or now for task in group))
        return known[1]

    def _check_failure(
        self, tx: Transaction, service: Service, slot: Slot, tasks: Sequence[Task], monitor: int, now: int
    ) -> None:
        """Record a failure if a task of this update did not start, or ended within `monitor` (ns) after its start.

        The failures of its sidecars count too.
        """
        if slot in self._failed:
            return
        for task in tasks:
            if task.spec_version == self.version and ended_by_itself(task) and run_time(task.status) <= monitor:
                if _has_completed_as_meant(tx, service, task, tasks, now):
                    continue
                self._failed[slot] = early_end(task)
                return
            for sidecar in tasks_beside(tx, task):
                is_early = ended_by_itself(sidecar) and run_time(sidecar.status) <= monitor
                if is_early and (task.spec_version == self.version or _is_adopted(tx, service, task, sidecar)):
                    self._failed[slot] = early_end(sidecar)
                    return

    def _check_placement(self, tx: Transaction, service: Service, slot: Slot, tasks: Sequence[Task], now: int) -> None:
        """Record a new task that no node can take.

        The old task may use resources that the new task needs. So PLACEMENT_LIMIT begins when the old task has ended.
        """
        task = next((task for task in tasks if is_live(task) and _is_unplaced(task)), None)
        if task is None:
            return
        self.waiting[slot] = task
        others = [other for other in tasks if not is_live(other)]
        if any(may_still_run(tx, other) for other in others):
            return
        self._unplaceable[slot] = task
        started = service.update_status.started_at if service.update_status else now
        since = max(started, task.meta.created_at or now, *(other.meta.updated_at for other in others))
        if self._wait_until(slot, since + PLACEMENT_LIMIT, now, self.starting):
            return
        if len(self._excused) < self._allowed_unplaced and (self.delayed or self.monitored or self._updated):
            self._reset(slot)
            self._excused.add(slot)
        else:
            self._overdue.add(slot)
            limit = format_duration(PLACEMENT_LIMIT)
            self._failed[slot] = f"because task {task.id} has found no node for {limit}: {task.status.err}"

    def _wait_until(self, slot: Slot, until: int, now: int, waiting: set[Slot]) -> bool:
        """If the time `until` (ns) is in the future, add the slot to `waiting` and return True."""
        if until <= now:
            return False
        waiting.add(slot)
        self.timers.set(slot, until)
        return True

    def _reset(self, slot: Slot) -> None:
        self.dirty.pop(slot, None)
        self._unsettled.pop(slot, None)
        self.waiting.pop(slot, None)
        self._unplaceable.pop(slot, None)
        self.timers.clear(slot)
        for slots in (self.starting, self.overlapping, self.retried, self.delayed, self.monitored, self.disconnected):
            slots.discard(slot)
        self._overdue.discard(slot)
        self._excused.discard(slot)
        self._still_unplaced.discard(slot)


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
        return 0 if self._unsettled else super().capacity(replace(config, parallelism=1))

    def next_exchange(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        return next(iter(self._unsettled), None)

    def next_dirty(self) -> Slot:
        while -self._heap[0] not in self.dirty:
            heappop(self._heap)
        return -self._heap[0]

    def update(self, tx: Transaction, service: Service, slot: Slot, config: UpdateConfig, now: int) -> None:
        super().update(tx, service, slot, config, now)
        if slot in self.dirty:
            heappush(self._heap, -int(slot))
            if not any(is_live(task) and may_still_run(tx, task) for task in tx.tasks_of_slot(service.id, slot)):
                self._unsettled[slot] = None  # its task waits for a node that is down


def _is_up(tx: Transaction, task: Task, has_rival: bool) -> bool:
    """Return whether the task and its sidecars run.

    Unless the slot has another live task, ignore sidecars that are not restarted. The update would wait for ever.
    """
    if task.status.state is not TaskState.RUNNING:
        return False
    if not (sidecars := tasks_beside(tx, task)):
        return True
    if has_rival:
        return sidecars_run(tx, task)
    return all(other.status.state is TaskState.RUNNING for other in sidecars if is_wanted(other))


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
    awaited = (service.spec.name.lower(), DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY)
    return (earlier is not None and earlier.status.state is TaskState.COMPLETE) or any(
        (item.service.lower(), item.condition) == awaited for other in tx.services() for item in other.spec.depends_on
    )


def has_succeeded_after_pause(tx: Transaction, service_id: str, now: int) -> bool:
    """Return whether a failed try has paused the update of a service that runs once, and later tries have completed."""
    service = tx.service(service_id)
    if service is None or state_of(service) is not UpdateState.PAUSED or not (slots := tx.slots(service_id)):
        return False
    return all(
        any(not is_dirty(tx, task, service) and _has_completed_as_meant(tx, service, task, slot, now) for task in slot)
        for slot in slots.values()
    )


def _is_disconnected(node: Node | None) -> bool:
    return node is not None and node.status.state is NodeState.UNKNOWN and node.spec.availability is Availability.ACTIVE


def _needs_old_task_stopped(current: Sequence[Task], config: UpdateConfig) -> bool:
    """Return whether the old task has to stop before a new task can run.

    If the order was start-first before and is stop-first now, a new task can already exist and wait for resources that
    the old task still uses.
    """
    return config.order is UpdateOrder.STOP_FIRST and all(task.status.state < TaskState.RUNNING for task in current)


def _is_unplaced(task: Task) -> bool:
    return task.status.state < TaskState.ASSIGNED and bool(task.status.err)


def _monitor(config: UpdateConfig) -> int:
    """Return how long a new task is monitored (ns)."""
    return max(config.delay, config.monitor or DEFAULT_MONITOR)


def _retry_time(tx: Transaction, service: Service, tasks: Sequence[Task], now: int) -> int:
    """Return when (ns) a failed new task may be replaced."""
    return max(
        (
            (task.meta.updated_at or now) + delay_of(service)
            for task in tasks
            if ended_by_itself(task) and task.spec_version == service.spec_version
        ),
        default=now,
    )
