"""Sorts the log lines of several tasks by time. Each line waits for earlier lines of other tasks."""

import math
from bisect import bisect_right
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from operator import itemgetter

from core.model import LogLine

WINDOW = 0.1
"""The maximum time in seconds that a line of a followed log waits."""
FIRST_WINDOW = 1.0
"""The same for the first lines, while the nodes open their logs."""
MAX_BYTES = 4 << 20
"""The maximum size of all waiting lines in bytes. Above this limit, the earliest lines stop waiting."""

_KEY = itemgetter(0)


class TimeOrder:
    """The lines of one task always keep their order. `now` is a monotonic time in seconds."""

    def __init__(self, window: float = WINDOW, max_bytes: int = MAX_BYTES, start: float = -math.inf) -> None:
        """No line's window begins before the time `start`."""
        self._window = window
        self._start = start
        self._max_bytes = max_bytes
        self._bytes = 0
        self._waiting: list[tuple[int, LogLine]] = []
        """The lines, sorted by their keys. A key is the line's time, but at least the previous key of the same task."""
        self._arrived: deque[tuple[float, int]] = deque()
        """The arrival time and highest key of each batch that arrived within the window."""
        self._last_keys: dict[str, int] = {}
        """The key of each task's last line."""
        self._node_keys: dict[str, int] = {}
        """The highest key of each node."""
        self._due = -1
        """A line with this key has waited for the whole window, so it and all lines before it stop waiting."""

    def add(self, lines: Sequence[LogLine], now: float) -> None:
        if not lines:
            return
        keyed = []
        for line in lines:
            key = self._last_keys.get(line.task_id, 0)
            if line.timestamp >= key:
                key = self._last_keys[line.task_id] = line.timestamp
            keyed.append((key, line))
            if key > self._node_keys.get(line.node_id, -1):
                self._node_keys[line.node_id] = key
        self._bytes += _size(lines)
        self._arrived.append((max(now, self._start), max(map(_KEY, keyed))))
        self._waiting += keyed
        self._waiting.sort(key=_KEY)  # fast, because the list consists of a few sorted runs

    def take(self, now: float, tasks: Iterable[str], nodes: Iterable[str] = ()) -> list[LogLine]:
        """Remove and return the lines that need not wait any longer.

        A line waits until all `tasks` have sent a line with the same or a later time, or until the window is over.
        `nodes` send their lines sorted. Even above the size limit, a line waits until all of them have reached it.
        """
        while self._arrived and self._arrived[0][0] <= now - self._window:
            self._due = max(self._due, self._arrived.popleft()[1])
        passed = min((self._last_keys.get(task_id, -1) for task_id in tasks), default=None)
        return self._pop(None if passed is None else max(self._due, passed), self._reached(nodes))

    def ahead(self, nodes: Collection[str]) -> set[str]:
        """Return those of `nodes` that must pause, because too many lines wait for a slower one."""
        reached = self._reached(nodes) if self._bytes > self._max_bytes else math.inf
        return {node_id for node_id in nodes if self._node_keys.get(node_id, -1) > reached}

    def rest(self) -> list[LogLine]:
        return self._pop(None)

    @property
    def deadline(self) -> float | None:
        """When to call `take` again if no more lines arrive."""
        return self._arrived[0][0] + self._window if self._waiting else None

    def _reached(self, nodes: Iterable[str]) -> float:
        return min((self._node_keys.get(node_id, -1) for node_id in nodes), default=math.inf)

    def _pop(self, bound: int | None, last: float = math.inf) -> list[LogLine]:
        """Remove and return the lines up to the key `bound`, or all lines if `bound` is None.

        While the waiting lines exceed `max_bytes`, also remove lines after `bound`, up to the key `last`.
        """
        end = len(self._waiting) if bound is None else bisect_right(self._waiting, bound, key=_KEY)
        lines = [line for _, line in self._waiting[:end]]
        self._bytes -= _size(lines)
        while self._bytes > self._max_bytes and self._waiting[len(lines)][0] <= last:
            lines.append(self._waiting[len(lines)][1])
            self._bytes -= len(lines[-1].data)
        del self._waiting[: len(lines)]
        if not self._waiting:
            self._arrived.clear()
        return lines


def _size(lines: Iterable[LogLine]) -> int:
    return sum([len(line.data) for line in lines])
