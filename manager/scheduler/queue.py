"""Tasks that wait for a node, in batches with the same requirements."""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice

from core.clock import SECOND
from core.model import PortConfig, Task
from manager.scheduler.nodes import Changes
from manager.scheduler.requirements import Requirements, RequirementsCache
from manager.scheduler.spread import labels_of

BatchKey = tuple[str, int, str, tuple[PortConfig, ...], bool]
"""The service's id, its spec version, the preset node's id and the ports.

Only tasks of global services have a preset node. Tasks of one spec version can have different ports.
"""

LARGE_BATCH = 200
"""Each waiting task stores the reason why it waits. In a batch with more than LARGE_BATCH tasks, this reason changes at
most once per REASON_INTERVAL, to limit the writes."""
REASON_INTERVAL = 10 * SECOND
"""In ns."""


class Batch:
    """Waiting tasks with the same key. An explained task has a stored reason why it waits."""

    __slots__ = (
        "_explained",
        "_outdated",
        "_reason",
        "_reason_time",
        "_unexplained",
        "group",
        "is_first",
        "key",
        "node_id",
        "preferences",
        "requirements",
        "service_id",
        "spec_version",
        "suspended",
        "waits_on",
    )

    def __init__(self, key: BatchKey, requirements: Requirements, preferences: Sequence[str]) -> None:
        self.key = key
        self.service_id, self.spec_version, self.node_id, _, is_on_trial = key
        self.group = self.service_id, is_on_trial
        self.requirements = requirements
        self.preferences = preferences
        self.waits_on: Requirements | str = self.node_id or requirements
        self.suspended = False
        """Whether the batch waits for a change of the nodes."""
        self.is_first = False
        """Whether the batch's next task needs room, and would be the first of its service."""
        self._reason = ""
        self._outdated = False
        """Whether the explained tasks still have an earlier reason."""
        self._reason_time = 0
        self._explained: dict[str, None] = {}
        self._unexplained: dict[str, None] = {}

    def __len__(self) -> int:
        return len(self._explained) + len(self._unexplained)

    def add(self, task_id: str) -> bool:
        if task_id in self._explained or task_id in self._unexplained:
            return False
        self._unexplained[task_id] = None
        return True

    def discard(self, task_id: str) -> None:
        self._explained.pop(task_id, None)
        self._unexplained.pop(task_id, None)

    def first(self, count: int) -> list[str]:
        return list(islice(chain(self._explained, self._unexplained), count))

    def set_reason(self, reason: str, now: int) -> int | None:
        """Set the reason why the tasks wait.

        If the previous reason cannot be replaced yet, return when (ns) to call this method again.
        """
        if reason != self._reason:
            self._reason = reason
            self._outdated = bool(self._explained)
        if not self._outdated:
            return None
        if len(self._explained) > LARGE_BATCH and now < self._reason_time + REASON_INTERVAL:
            return self._reason_time + REASON_INTERVAL
        self._unexplained = {**self._explained, **self._unexplained}
        self._explained = {}
        self._outdated = False
        self._reason_time = now
        return None

    def take_unexplained(self, count: int) -> list[str]:
        """Mark the returned tasks as explained."""
        ids = list(islice(self._unexplained, count))
        for task_id in ids:
            del self._unexplained[task_id]
            self._explained[task_id] = None
        return ids

    @property
    def all_explained(self) -> bool:
        return not self._unexplained


class _Line:
    """Waiting batches with equal requirements: those with `is_first`, then the others, each in order of arrival."""

    __slots__ = ("_first", "_others")

    def __init__(self) -> None:
        self._first: OrderedDict[BatchKey, None] = OrderedDict()
        self._others: OrderedDict[BatchKey, None] = OrderedDict()

    def __iter__(self) -> Iterator[BatchKey]:
        return chain(self._first, self._others)

    def __bool__(self) -> bool:
        return bool(self._first or self._others)

    def add(self, batch: Batch) -> None:
        (self._first if batch.is_first else self._others)[batch.key] = None

    def remove(self, batch: Batch) -> None:
        del (self._first if batch.is_first else self._others)[batch.key]


class Queue:
    """Batches to schedule now, and batches that wait for a change of the nodes.

    Batches with equal requirements can use the same nodes. So after a change of the nodes, only the first of these
    batches is tried. The next batch is tried if the first batch finds a node.

    Room may be scarce, so each service gets its first task before any gets a further one. `has_task` returns whether
    the service with this id has one.
    """

    def __init__(self, cache: RequirementsCache, has_task: Callable[[str], bool]) -> None:
        self._cache = cache
        self._has_task = has_task
        self._batches: dict[BatchKey, Batch] = {}
        # After many deletions, an OrderedDict finds its first key faster than a dict.
        self._due_on_node: OrderedDict[BatchKey, None] = OrderedDict()
        self._due_first: OrderedDict[BatchKey, None] = OrderedDict()
        self._due: OrderedDict[BatchKey, None] = OrderedDict()
        self._waiting: dict[Requirements | str, _Line] = {}
        self._reasons: dict[Requirements | str, str] = {}
        """The latest reason why batches with equal requirements wait."""
        self._wake_times: dict[BatchKey, int] = {}
        """The times (ns) at which waiting batches are tried even if no node has changed."""

    def add(self, task: Task) -> None:
        key = key_of(task)
        batch = self._batches.get(key)
        if batch is None:
            batch = self._batches[key] = Batch(key, self._cache.of(task), _preferences_of(task))
        if batch.add(task.id):
            self._activate(batch)

    def batch_for(self, task: Task) -> Batch:
        """Return an empty batch for tasks like `task`. It is not in the queue."""
        return Batch(key_of(task), self._cache.of(task), _preferences_of(task))

    def discard(self, task: Task) -> None:
        batch = self._batches.get(key_of(task))
        if batch is not None:
            batch.discard(task.id)
            if not batch:
                self._resume(batch)
                self.suspend(batch)

    def wake(self, changes: Changes) -> None:
        for waits_on in [waits_on for waits_on in self._waiting if changes.affects(waits_on)]:
            if isinstance(waits_on, str):
                # Batches with the same preset node may have different requirements, so try each batch.
                self._wake_all(waits_on)
            else:
                self._wake_next(waits_on)

    def node_found(self, batch: Batch) -> None:
        """Wake the next batch with equal requirements, because it may also find a node."""
        if not batch.node_id:
            self._wake_next(batch.waits_on)

    def no_node_found(self, batch: Batch, reason: str) -> None:
        """If the reason is new, wake all batches with equal requirements, so that their tasks get it too."""
        if not batch.node_id and self._reasons.get(batch.waits_on) != reason:
            self._wake_all(batch.waits_on)
            self._reasons[batch.waits_on] = reason

    def wake_due(self, now: int) -> None:
        for key in [key for key, time in self._wake_times.items() if time <= now]:
            self._activate(self._batches[key])

    def wake_times(self) -> Iterable[int]:
        return self._wake_times.values()

    def due(self) -> Iterator[Batch]:
        """Yield the next batch to schedule, until all batches are suspended.

        Batches with a preset node come first, and then those with `is_first`. The batches take turns, so that large
        batches do not block the others.
        """
        while queue := self._due_on_node or self._due_first or self._due:
            batch = self._batches[next(iter(queue))]
            if batch.is_first and self._has_task(batch.service_id):
                self._activate(batch)
            else:
                queue.move_to_end(batch.key)
                yield batch

    def suspend(self, batch: Batch, until: int | None = None) -> None:
        """Let the batch wait for a change of the nodes, at most until the time `until` (ns).

        An empty batch is removed instead.
        """
        self._due_on_node.pop(batch.key, None)
        self._due_first.pop(batch.key, None)
        self._due.pop(batch.key, None)
        if not batch:
            del self._batches[batch.key]
            # After a change of the nodes, perhaps only this batch was activated. It has no tasks left, so the next
            # batch with equal requirements must try the nodes instead.
            self.node_found(batch)
            self._forget_reason(batch.waits_on)
            return
        batch.suspended = True
        self._waiting.setdefault(batch.waits_on, _Line()).add(batch)
        if until is not None:
            self._wake_times[batch.key] = until

    @property
    def has_waiting(self) -> bool:
        return bool(self._waiting)

    def _wake_next(self, waits_on: Requirements | str) -> None:
        if waiting := self._waiting.get(waits_on):
            self._activate(self._batches[next(iter(waiting))])

    def _wake_all(self, waits_on: Requirements | str) -> None:
        for key in list(self._waiting.get(waits_on, ())):
            self._activate(self._batches[key])

    def _activate(self, batch: Batch) -> None:
        self._resume(batch)
        if batch.node_id:
            self._due_on_node[batch.key] = None
            return
        batch.is_first = batch.requirements.takes_room and not self._has_task(batch.service_id)
        queue, other = (self._due_first, self._due) if batch.is_first else (self._due, self._due_first)
        other.pop(batch.key, None)
        queue[batch.key] = None

    def _resume(self, batch: Batch) -> None:
        if batch.suspended:
            batch.suspended = False
            self._wake_times.pop(batch.key, None)
            waiting = self._waiting[batch.waits_on]
            waiting.remove(batch)
            if not waiting:
                del self._waiting[batch.waits_on]
                self._forget_reason(batch.waits_on)

    def _forget_reason(self, waits_on: Requirements | str) -> None:
        if waits_on not in self._waiting:
            self._reasons.pop(waits_on, None)


def key_of(task: Task) -> BatchKey:
    return task.service_id, task.spec_version, task.node_id, task.ports, task.is_on_trial


def _preferences_of(task: Task) -> Sequence[str]:
    return () if task.node_id else labels_of(task.spec.placement)
