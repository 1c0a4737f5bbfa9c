"""Checks that updates replace no more slots at the same time than their parallelism allows.

A slot is the number of a replica or, in a global service, the ID of a node.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from core.model import Availability, Node, NodeState, Service, Task, TaskState, UpdateConfig, UpdateOrder, UpdateState
from core.settings.canary import valid_canary
from manager.orchestrator.ordered import waits_for_slot
from manager.rules.tasks import satisfies
from manager.rules.update_order import is_ordered
from manager.state.store import Event, EventKind, Slot, Store, slot_of
from tests.support.cluster_sim.volume_rules import is_stopped_for_volume

_ROLLBACK = (UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED)
_USABLE = (NodeState.READY, Availability.ACTIVE)


def config_of(service: Service) -> UpdateConfig:
    if _is_rollback(service):
        return service.spec.rollback or UpdateConfig()
    config = service.spec.update or UpdateConfig()
    return replace(config, order=UpdateOrder.START_FIRST) if valid_canary(service.spec.labels) else config


def _is_rollback(service: Service) -> bool:
    return service.update_status is not None and service.update_status.state in _ROLLBACK


class UpdateProgress:
    def __init__(self) -> None:
        self._slots: dict[Slot, str] = {}
        """The new task of each slot that is being updated."""
        self._since: dict[str, int] = {}
        """The time at which each task began to run."""
        self._version = 0
        self._unplaced: set[Slot] = set()
        """Slots whose task has no node."""
        self._unplaced_before: set[Slot] = set()
        """Slots whose task had no node when the service got its present spec."""

    def read(self, store: Store, service: Service, events: Iterable[Event], now: int) -> None:
        """Process the changes of one log entry, and check the parallelism."""
        if service.spec_version != self._version:
            self._version, self._unplaced_before = service.spec_version, self._unplaced
        slots = store.slots(service.id)
        self._unplaced = {slot for slot, tasks in slots.items() if any(map(_waits_for_node, tasks))}
        started: list[Task] = []
        stops_running = False
        config = config_of(service)
        if is_downwards := is_ordered(service.spec) and not _is_rollback(service):
            config = replace(config, parallelism=1)
        for made, replaced in replacements(store, service, events):
            runs = all(task.status.state is TaskState.RUNNING for task in replaced)
            if runs or not is_downwards:  # an ordered update replaces all other tasks at once
                started.append(made)
                stops_running |= runs
        self._slots.update((slot_of(task), task.id) for task in started)
        self._slots = {
            slot: task_id
            for slot, task_id in self._slots.items()
            if self._is_in_progress(store, store.task(task_id), service, config, now)
        }
        if started and config.parallelism:
            # Tasks that do not run yet may be replaced while other slots are still being updated. So if a log entry
            # replaces only tasks that do not run yet, count only the slots that this entry updates.
            busy = self._slots if stops_running else {slot_of(task) for task in started} & self._slots.keys()
            # Slots that had no node before the update may be updated in addition to the parallelism. Each of these
            # slots raises the limit by one as soon as it gets a node or its update begins.
            before = self._unplaced_before & slots.keys()
            most = config.parallelism + len(before) - len(before & self._unplaced - self._slots.keys())
            assert len(busy) <= most, (
                f"{len(busy)} slots of {service.id} are updated at a time; the limit is {most}: {busy}"
            )

    def _is_in_progress(
        self, store: Store, task: Task | None, service: Service, config: UpdateConfig, now: int
    ) -> bool:
        if task is None or task.desired_state >= TaskState.SHUTDOWN or task.status.state > TaskState.RUNNING:
            return False
        if task.is_leaving or (task.node_id and not task.slot and not is_good(store.node(task.node_id))):
            return False
        if task.status.state < TaskState.RUNNING:
            node = store.node(task.node_id)
            if node is None or node.spec.availability is not Availability.PAUSE:
                return True
            # A paused node accepts no new tasks. So an update does not wait for a task that is meant for this node but
            # is not assigned yet.
            return task.status.state >= TaskState.ASSIGNED and (bool(task.slot) or task.spec == service.spec.task)
        since = self._since.setdefault(task.id, task.meta.updated_at)
        return task.spec_version == service.spec_version and now < since + config.delay


def replacements(store: Store, service: Service, events: Iterable[Event]) -> Iterator[tuple[Task, list[Task]]]:
    """Yield each task that the service's update has created in one log entry, with the tasks that it replaces."""
    changes = {event.object.id: event for event in events}
    for made in filter(None, (_created_task(event, service) for event in changes.values())):
        replaced = [task for task in _replaced(store, made, changes) if not is_stopped_for_volume(store, task)]
        if replaced and not all(map(waits_for_slot, replaced)):
            yield made, replaced


def _created_task(event: Event, service: Service) -> Task | None:
    task = event.object
    is_own = isinstance(task, Task) and event.kind is EventKind.CREATE and task.service_id == service.id
    return task if is_own and isinstance(task, Task) and not task.is_on_trial else None


def _replaced(store: Store, made: Task, changes: dict[str, Event]) -> list[Task]:
    """Return the live tasks that `made` replaces; none if the spec of `made` is not newer."""
    key = (made.service_id, slot_of(made))
    changed = [event.object for event in changes.values() if isinstance(event.object, Task)]
    # An update deletes only tasks that were not assigned yet.
    unplaced = [task for task in changed if task.status.state < TaskState.ASSIGNED and store.task(task.id) is None]
    gone = [task for task in unplaced if (task.service_id, slot_of(task)) == key]
    found = []
    for task in (*store.tasks_of_slot(*key), *gone):
        before = changes[task.id].old if task.id in changes else task
        if not isinstance(before, Task) or before.is_on_trial:  # a canary does not fill its slot
            continue
        was_there = max(before.desired_state, before.status.state) <= TaskState.RUNNING
        lived = was_there and task.status.state <= TaskState.SHUTDOWN
        if lived and not task.is_leaving and (not task.node_id or _may_stay(store.node(task.node_id), made)):
            found.append(before)
    newer = any(task.spec_version < made.spec_version and _differs(task, made) for task in found)
    return found if newer else []


def _may_stay(node: Node | None, made: Task) -> bool:
    """Return false also if a change of the node has just enforced the constraints, which no parallelism limits."""
    if not is_good(node):
        return False
    return satisfies(node, made.spec) or node.meta.updated_at != made.meta.created_at


def _waits_for_node(task: Task) -> bool:
    return task.desired_state < TaskState.SHUTDOWN and task.status.state < TaskState.ASSIGNED


def _differs(one: Task, other: Task) -> bool:
    return one.spec != other.spec or one.ports != other.ports


def is_good(node: Node | None) -> bool:
    """Return whether tasks may stay on the node."""
    return (
        node is not None
        and node.status.state is not NodeState.DOWN
        and node.spec.availability is not Availability.DRAIN
    )


def is_usable(node: Node | None) -> bool:
    """Return whether the node accepts new tasks."""
    return is_good(node) and node is not None and (node.status.state, node.spec.availability) == _USABLE
