"""Measures whether the node lacks disk space, inodes, memory or process ids. The scheduler uses such a node last."""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from core.linux.filesystems import Usage, space_of
from core.linux.memory import read_memory
from core.linux.pids import pid_usage
from core.model import Shortage

_LOW_SHARE = 0.05
_ENOUGH = {Shortage.DISK: 2 << 30, Shortage.INODES: 50_000, Shortage.MEMORY: 256 << 20, Shortage.PIDS: 1000}
"""These free amounts are no shortage, however small their share is."""
_RECOVERY_FACTOR = 1.5
HOLD_SECONDS = 120.0
"""A shortage ends this long after its last measurement, because each change costs a new session and a Raft entry."""


class Pressure:
    """`disks` returns a path on each disk that tasks need. `cgroup` is the group of all tasks, if they share one."""

    def __init__(
        self, disks: Callable[[], Iterable[Path]], clock: Callable[[], float] = time.monotonic, cgroup: str = ""
    ) -> None:
        self.totals: dict[Shortage, int] = {}
        """The amount of each resource, used or free, when it was last found short."""
        self._disks = disks
        self._cgroup = cgroup
        self._clock = clock
        self._ends: dict[Shortage, float] = {}

    def shortages(self) -> tuple[str, ...]:
        """Take a measurement, and return what the node lacks."""
        now = self._clock()
        for kind, usage in self._measure():
            total = usage.used + usage.free
            limit = min(_ENOUGH[kind], _LOW_SHARE * total)
            if kind in self._ends:
                limit *= _RECOVERY_FACTOR
            if usage.free < limit:
                self._ends[kind] = now + HOLD_SECONDS
                self.totals[kind] = total
        self._ends = {kind: end for kind, end in self._ends.items() if now < end}
        return tuple(kind for kind in Shortage if kind in self._ends)

    def _measure(self) -> Iterator[tuple[Shortage, Usage]]:
        for disk in self._disks():
            with suppress(OSError):  # the check of disks reports this error
                space = space_of(disk)
                yield Shortage.DISK, space.bytes
                yield Shortage.INODES, space.inodes
        memory = read_memory()
        yield Shortage.MEMORY, Usage(memory.used, memory.available)
        with suppress(OSError):  # a sandbox may hide these files
            yield Shortage.PIDS, pid_usage(self._cgroup)
