"""Remembers the stops that the gate has refused, and says when to ask again."""

from collections.abc import Hashable, Iterable, Iterator, Sequence

from core.model import Release, Service, Task, Volume
from manager.rules.bindings import claimants
from manager.rules.nodes import node_changed
from manager.rules.sidecars import main_task_of
from manager.state.store import Event, Slot, View, slot_of
from manager.stops.guards import Awaited, Wait

_BEYOND_THE_SLOT = (Awaited.ROOM, Awaited.OTHER_TASKS, Awaited.QUORUM, Awaited.RELEASE)


class Postponed[K: Hashable]:
    """Holds a controller's keys for the work that it has to repeat.

    Thousands of tasks can wait for silent nodes, so an event brings back only the stops that it may concern.
    """

    def __init__(self) -> None:
        self._of_slots: dict[str, dict[Slot, dict[K, None]]] = {}
        """By the task's service id and slot."""
        self._of_services: dict[str, dict[K, None]] = {}
        """The stops that also depend on other slots, nodes or releases, by service id."""

    def add(self, task: Task, key: K, wait: Wait | None = None) -> None:
        self._of_slots.setdefault(task.service_id, {}).setdefault(slot_of(task), {})[key] = None
        if wait is not None and wait.awaited in _BEYOND_THE_SLOT:
            self._of_services.setdefault(task.service_id, {})[key] = None

    def take_due(self, view: View, events: Sequence[Event]) -> list[K]:
        """Remove and return the keys of the stops whose guards may decide otherwise after these events."""
        if not self._of_slots and not self._of_services:
            return []
        return [key for event in events for key in self._take(view, event)]

    def _take(self, view: View, event: Event) -> Iterator[K]:
        item = event.object
        for task in _concerned_tasks(view, event):
            yield from self._take_for(main_task_of(view, task))
        if isinstance(item, Service):
            for keys in self._of_slots.pop(item.id, {}).values():
                yield from keys
        if isinstance(item, Service | Release | Volume) or node_changed(event):
            for service_id in list(self._of_services):
                yield from self._of_services.pop(service_id)

    def _take_for(self, task: Task) -> Iterator[K]:
        slots = self._of_slots.get(task.service_id, {})
        yield from slots.pop(slot_of(task), ())
        if not slots:
            self._of_slots.pop(task.service_id, None)
        yield from self._of_services.pop(task.service_id, ())


def _concerned_tasks(view: View, event: Event) -> Iterable[Task]:
    item = event.object
    if isinstance(item, Task):
        return (item,)
    if isinstance(item, Volume):
        return claimants(view, item)
    return view.tasks_of_node(item.id) if node_changed(event) else ()
