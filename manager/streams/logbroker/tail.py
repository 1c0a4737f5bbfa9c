"""Limits a log to the last lines of each replica. The nodes send the last lines of each task, also of dead ones."""

from collections import Counter, defaultdict, deque
from collections.abc import Iterable

from core.model import LogBlock, Task
from manager.state.store import Slot, slot_of

LONGEST_TAIL = 10_000
"""A longer tail counts for each task, because the leader would have to remember too many lines."""


class ReplicaTail:
    """Sees the log twice: `count` finds the surplus lines, and `without_surplus` removes them.

    A replica is a slot, or a node for a global service. Only hashes of lines are kept, to save memory.
    """

    def __init__(self, tasks: Iterable[Task], tail: int) -> None:
        replicas = {task.id: (task.service_id, slot_of(task)) for task in tasks}
        sizes = Counter(replicas.values())
        self._replicas = {task_id: replica for task_id, replica in replicas.items() if sizes[replica] > 1}
        self._tail = tail
        self._last = defaultdict[tuple[str, Slot], deque[int]](deque)
        self._surplus = Counter[int]()

    @property
    def task_ids(self) -> list[str]:
        """The tasks that share their replica with others. Only their lines must be counted."""
        return list(self._replicas)

    def count(self, lines: LogBlock) -> None:
        """Take the next lines of `task_ids`, sorted by time."""
        for line in lines:
            last = self._last[self._replicas[line.task_id]]
            last.append(hash(line))
            if len(last) > self._tail:
                self._surplus[last.popleft()] += 1

    def without_surplus(self, lines: LogBlock) -> LogBlock:
        """Return the lines, except those that were counted before the last ones of their replica."""
        return lines.where([not self._take_surplus(hash(line)) for line in lines])

    def _take_surplus(self, line_hash: int) -> bool:
        if not self._surplus[line_hash]:
            return False
        self._surplus[line_hash] -= 1
        return True
