"""Remembers the stops that the gate has refused, and says when to ask again."""

from collections.abc import Hashable, Sequence
from typing import Generic, TypeVar

from core.model import Release, Service, Task, Volume
from manager.queries.nodes import node_changed
from manager.queries.sidecars import main_task_of
from manager.state.store import Event, View

K = TypeVar("K", bound=Hashable)


class Postponed(Generic[K]):
    """Holds a controller's keys for the work that it has to repeat."""

    def __init__(self) -> None:
        self._keys: dict[str, dict[K, None]] = {}
        """By the id of the task's service."""

    def add(self, task: Task, key: K) -> None:
        self._keys.setdefault(task.service_id, {})[key] = None

    def take_due(self, view: View, events: Sequence[Event]) -> list[K]:
        """Remove and return the keys of the stops whose guards may decide otherwise after these events."""
        due: list[K] = []
        for event in events if self._keys else ():
            for service_id in self._concerned_services(view, event):
                due += self._keys.pop(service_id, ())
        return due

    def _concerned_services(self, view: View, event: Event) -> list[str]:
        item = event.object
        if isinstance(item, Task):
            return [main_task_of(view, item).service_id]
        if isinstance(item, Service | Release | Volume) or node_changed(event):
            return list(self._keys)
        return []
