"""An atomic set of changes.

A transaction writes to the store's own tables, so that its reads include its writes. These writes are always undone
before the next `await`, so that no other code sees them. They are made again when the log entry with the changes is
applied.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from core.codec import dump
from core.errors import AlreadyExists, FailedPrecondition, NotFound, OutOfSequence
from core.model import Meta, Service, StoreObject, Task, TaskSpec, TaskState
from manager.state.store.events import Event, EventKind
from manager.state.store.fast_replace import changed
from manager.state.store.kinds import FIELDS, STORED, Kind, kind_of
from manager.state.store.tables import Tables, name_of
from manager.state.store.view import View

PENDING = 0
"""The version of an object with uncommitted changes. No stored object has this version."""
_FULL = 192 << 10
"""After specs of this size (bytes), a log entry still has room for the largest service and its new tasks."""


class Change(NamedTuple):
    """The combined change of all writes to one object in a transaction."""

    kind: EventKind
    object: StoreObject


class Transaction(View):
    def __init__(self, tables: Tables) -> None:
        super().__init__(tables)
        self._events: list[Event] = []
        self.reset_size()

    def create(self, item: StoreObject) -> None:
        """Add an object. Raises AlreadyExists if its id or name is in use."""
        if self._tables.get(type(item), item.id) is not None:
            raise AlreadyExists(f"{FIELDS[type(item)]} {item.id} already exists")
        self._check_name(item)
        self._write(Event(EventKind.CREATE, _pending(item)))

    def update(self, item: StoreObject) -> None:
        """Replace an object.

        Raises NotFound if there is no such object, and OutOfSequence if `item` is based on an earlier version. Raises
        FailedPrecondition if a task's state or desired state would go back.
        """
        old = self._tables.get(type(item), item.id)
        if old is None:
            raise NotFound(f"{FIELDS[type(item)]} {item.id} not found")
        if old.meta.version != item.meta.version:
            raise OutOfSequence
        self._replace(old, _pending(item))

    def change[T: StoreObject](self, item: T, **values: object) -> T:
        """Replace the given fields of `item`, and return the new object."""
        old = self._tables.get(kind_of(item), item.id)
        if old is None or old.meta.version != item.meta.version:
            raise OutOfSequence
        made = changed(item, meta=_pending_meta(item), **values)
        self._replace(old, made)
        return made

    def delete(self, kind: Kind, object_id: str) -> None:
        """Delete an object. Raises NotFound if it does not exist."""
        old = self._tables.get(kind, object_id)
        if old is None:
            raise NotFound(f"{FIELDS[kind]} {object_id} not found")
        self._write(Event(EventKind.DELETE, old, old))

    @property
    def mark(self) -> int:
        """The number of writes so far, for `events_since` and `rollback`."""
        return len(self._events)

    def reset_size(self) -> None:
        """Let `is_full` count only later writes."""
        self._measured, self._size = self.mark, 0
        self._counted: set[tuple[Kind, str]] = set()

    @property
    def is_full(self) -> bool:
        """Whether the written services and new tasks are so large that a controller must wait for the next entry."""
        for kind, item, _ in self._events[self._measured :]:
            if isinstance(item, Service):
                self._count((Service, item.id), item)
            elif kind is EventKind.CREATE and isinstance(item, Task):
                self._count((Task, item.service_id), item.spec)
        self._measured = self.mark
        return self._size >= _FULL

    def events_since(self, mark: int) -> Sequence[Event]:
        return self._events[mark:]

    def rollback(self, mark: int = 0) -> None:
        first = _first_writes(self._events[mark:])
        del self._events[mark:]
        self._measured = min(self._measured, mark)
        for event in reversed(first.values()):
            if event.old is None:
                self._tables.remove(type(event.object), event.object.id)
            else:
                self._tables.put(event.old)

    def changes(self) -> list[Change]:
        """Return one change for each object, in the order of the first writes."""
        last = {(type(event.object), event.object.id): event for event in self._events}
        found = []
        for key, begin in _first_writes(self._events).items():
            end = last[key]
            if begin.old is None and end.kind is EventKind.DELETE:
                continue
            kind = end.kind
            if kind is not EventKind.DELETE:
                kind = EventKind.CREATE if begin.old is None else EventKind.UPDATE
            found.append(Change(kind, end.object))
        return found

    def _count(self, key: tuple[Kind, str], part: Service | TaskSpec) -> None:
        if key not in self._counted:
            self._counted.add(key)
            self._size += len(dump(part))

    def _replace(self, old: StoreObject, new: StoreObject) -> None:
        if isinstance(new, Task):
            assert isinstance(old, Task)
            _check_states(old, new)
        else:
            self._check_name(new)
        self._write(Event(EventKind.UPDATE, new, old))

    def _check_name(self, item: StoreObject) -> None:
        name = name_of(item)
        if name and self._tables.id_by_name(type(item), name) not in ("", item.id):
            noun = STORED[type(item)].noun
            raise AlreadyExists(f"name conflicts with an existing object: {noun} {name} already exists")

    def _write(self, event: Event) -> None:
        self._events.append(event)
        if event.kind is EventKind.DELETE:
            self._tables.remove(type(event.object), event.object.id)
        else:
            self._tables.put(event.object)


def _first_writes(events: Iterable[Event]) -> dict[tuple[Kind, str], Event]:
    """Return the first event of each object, in the order of `events`."""
    first: dict[tuple[Kind, str], Event] = {}
    for event in events:
        first.setdefault((type(event.object), event.object.id), event)
    return first


def _pending[T: StoreObject](item: T) -> T:
    if item.meta.version == PENDING:
        return item
    return changed(item, meta=_pending_meta(item))


def _pending_meta(item: StoreObject) -> Meta:
    return Meta(PENDING, item.meta.created_at, item.meta.updated_at)


def _check_states(old: Task, new: Task) -> None:
    if new.status.state < old.status.state:
        raise _goes_back(old, old.status.state, new.status.state)
    if new.desired_state < old.desired_state:
        raise _goes_back(old, old.desired_state, new.desired_state)


def _goes_back(task: Task, before: TaskState, after: TaskState) -> FailedPrecondition:
    return FailedPrecondition(f"task {task.id} cannot go back from {before.name} to {after.name}")
