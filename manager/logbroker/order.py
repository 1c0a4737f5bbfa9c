"""Sorts the log lines of several tasks by time. Each line waits a short time for earlier lines of other tasks."""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Sequence
from operator import itemgetter

from core.model import LogLine

WINDOW = 0.1
"""The maximum time in seconds that a line waits."""
MAX_BYTES = 4 << 20
"""The maximum size of all waiting lines in bytes. Above this limit, the earliest lines stop waiting."""

_KEY = itemgetter(0)


class TimeOrder:
    """The lines of one task always keep their order. `now` is a monotonic time in seconds."""

    def __init__(self, window: float = WINDOW, max_bytes: int = MAX_BYTES) -> None:
        self._window = window
        self._max_bytes = max_bytes
        self._bytes = 0
        self._waiting: list[tuple[int, LogLine]] = []
        """The lines, sorted by their keys. A key is the line's time, but at least the previous key of the same task."""
        self._arrived: deque[tuple[float, int]] = deque()
        """The arrival time and highest key of each batch that arrived within the window."""
        self._last_keys: dict[str, int] = {}
        """The key of each task's last line."""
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
        self._bytes += _size(lines)
        self._arrived.append((now, max(map(_KEY, keyed))))
        self._waiting += keyed
        self._waiting.sort(key=_KEY)  # fast, because the list consists of a few sorted runs

    def take(self, now: float, tasks: Iterable[str]) -> list[LogLine]:
        """Remove and return the lines that need not wait any longer.

        A line waits until all `tasks` have sent a line with the same or a later time, or until the window is over.
        """
        while self._arrived and self._arrived[0][0] <= now - self._window:
            self._due = max(self._due, self._arrived.popleft()[1])
        passed = min((self._last_keys.get(task_id, -1) for task_id in tasks), default=None)
        return self._pop(None if passed is None else max(self._due, passed))

    def rest(self) -> list[LogLine]:
        return self._pop(None)

    @property
    def deadline(self) -> float | None:
        """When to call `take` again if no more lines arrive."""
        return self._arrived[0][0] + self._window if self._waiting else None

    def _pop(self, bound: int | None) -> list[LogLine]:
        """Remove and return the lines up to the key `bound`, or all lines if `bound` is None.

        While the waiting lines exceed `max_bytes`, also remove lines after `bound`.
        """
        end = len(self._waiting) if bound is None else bisect_right(self._waiting, bound, key=_KEY)
        lines = [line for _, line in self._waiting[:end]]
        self._bytes -= _size(lines)
        while self._bytes > self._max_bytes:
            lines.append(self._waiting[len(lines)][1])
            self._bytes -= len(lines[-1].data)
        del self._waiting[: len(lines)]
        if not self._waiting:
            self._arrived.clear()
        return lines


def _size(lines: Iterable[LogLine]) -> int:
    return sum([len(line.data) for line in lines])
