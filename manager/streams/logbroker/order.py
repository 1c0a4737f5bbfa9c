"""Sorts the log lines of several tasks by time. Each line waits for earlier lines of other tasks."""

import math
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate, chain
from typing import NamedTuple

from core.model.logs import LogBlock, sort_keys

WINDOW = 0.1
"""The maximum time in seconds that a line of a followed log waits."""
FIRST_WINDOW = 1.0
"""The same for the first lines, while the nodes open their logs."""
MAX_BYTES = 4 << 20
"""The maximum size of all waiting lines in bytes. Above this limit, the earliest lines stop waiting."""


class _Run(NamedTuple):
    """Lines that are sorted by their keys (see `sort_keys`)."""

    keys: list[int]
    block: LogBlock

    def split(self, index: int) -> tuple[_Run, _Run]:
        return _Run(self.keys[:index], self.block.part(0, index)), _Run(self.keys[index:], self.block.part(index))


class TimeOrder:
    """The lines of one task always keep their order. `now` is a monotonic time in seconds."""

    def __init__(self, window: float = WINDOW, max_bytes: int = MAX_BYTES, start: float = -math.inf) -> None:
        """No line's window begins before the time `start`."""
        self._window = window
        self._start = start
        self._max_bytes = max_bytes
        self._bytes = 0
        self._waiting: list[_Run] = []
        """In the order of arrival, which decides between lines with equal keys."""
        self._arrived: deque[tuple[float, int]] = deque()
        """The arrival time and highest key of each batch that arrived within the window."""
        self._last_keys: dict[str, int] = {}
        """The key of each task's last line."""
        self._node_keys: dict[str, int] = {}
        """The highest key of each node."""
        self._due = -1
        """A line with this key has waited for the whole window, so it and all lines before it stop waiting."""

    def add(self, block: LogBlock, now: float) -> None:
        if not block:
            return
        keys = sort_keys(block, self._last_keys)
        for source in set(block.sources):
            task_key = self._last_keys.get(source.task_id, 0)
            self._node_keys[source.node_id] = max(self._node_keys.get(source.node_id, -1), task_key)
        run = _Run(sorted(keys), block.sorted_by(keys))
        self._bytes += block.size
        self._arrived.append((max(now, self._start), run.keys[-1]))
        self._waiting.append(run)

    def take(self, now: float, tasks: Iterable[str], nodes: Iterable[str] = ()) -> LogBlock:
        """Remove and return the lines that need not wait any longer.

        A line waits until all `tasks` have sent a line with the same or a later time, or until the window is over.
        `nodes` send their lines sorted. Even above the size limit, a line waits until all of them have reached it.
        """
        while self._arrived and self._arrived[0][0] <= now - self._window:
            self._due = max(self._due, self._arrived.popleft()[1])
        passed = min((self._last_keys.get(task_id, -1) for task_id in tasks), default=math.inf)
        return self._pop(max(self._due, passed), self._reached(nodes))

    def ahead(self, nodes: Collection[str]) -> set[str]:
        """Return those of `nodes` that must pause, because too many lines wait for a slower one."""
        reached = self._reached(nodes) if self._bytes > self._max_bytes else math.inf
        return {node_id for node_id in nodes if self._node_keys.get(node_id, -1) > reached}

    def rest(self) -> LogBlock:
        return self._pop(math.inf)

    @property
    def deadline(self) -> float | None:
        """When to call `take` again if no more lines arrive."""
        return self._arrived[0][0] + self._window if self._waiting else None

    def _reached(self, nodes: Iterable[str]) -> float:
        return min((self._node_keys.get(node_id, -1) for node_id in nodes), default=math.inf)

    def _pop(self, bound: float, last: float = math.inf) -> LogBlock:
        """Remove and return the lines up to the key `bound`.

        While the waiting lines exceed `max_bytes`, also remove lines after `bound`, up to the key `last`.
        """
        block = self._remove_until(bound).block
        self._bytes -= block.size
        if self._bytes > self._max_bytes:
            block = LogBlock.joined([block, self._remove_excess(last)])
        if not self._waiting:
            self._arrived.clear()
        return block

    def _remove_excess(self, last: float) -> LogBlock:
        run = self._remove_until(last)
        sizes = list(accumulate(map(len, run.block.texts), initial=0))
        excess, rest = run.split(bisect_left(sizes, self._bytes - self._max_bytes))
        if rest.keys:
            self._waiting.insert(0, rest)
        self._bytes -= excess.block.size
        return excess.block

    def _remove_until(self, bound: float) -> _Run:
        removed, waiting = [], []
        for run in self._waiting:
            if run.keys[-1] <= bound:
                removed.append(run)
            elif run.keys[0] > bound:
                waiting.append(run)
            else:
                head, tail = run.split(bisect_right(run.keys, bound))
                removed.append(head)
                waiting.append(tail)
        self._waiting = waiting
        return _merged(removed)


def _merged(runs: Sequence[_Run]) -> _Run:
    if len(runs) == 1:
        return runs[0]
    keys = list(chain.from_iterable(run.keys for run in runs))
    return _Run(sorted(keys), LogBlock.joined(run.block for run in runs).sorted_by(keys))
