"""Decides whether a node has run out of memory, and which build step or task is to blame."""

from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

_STALL_SECONDS = 5.0
_LONG_STALL_SECONDS = 60.0
"""A node with free swap gets this long to swap out what it does not need."""
_STALLED_SHARE = 0.3
_HISTORY_SECONDS = 600.0
_SNAPSHOT_SECONDS = 5.0
_SCORE_MARGIN = 50
"""The kernel also counts a process's mapped files."""

# These are shares of the node's memory.
_NEARLY_GONE = 0.05
_TIGHT = 0.2
_CHANGE = 0.01
_WORTH_ENDING = 0.02
_LAST_PART = 0.1


@dataclass(frozen=True, slots=True)
class Reading:
    """The node's memory in bytes, as in `core.linux.memory.Memory`."""

    at: float
    total: int
    available: int
    swap_used: int = 0
    swap_free: int = 0
    stalled: float = 0.0
    """The seconds since the boot in which all work waited for memory."""

    @property
    def used(self) -> int:
        return self.total - self.available + self.swap_used

    @property
    def is_tight(self) -> bool:
        return self.available + self.swap_free < _TIGHT * self.total

    def differs_from(self, other: Reading) -> bool:
        return abs(self.used - other.used) >= _CHANGE * self.total


class Kind(Enum):
    BUILD = auto()
    UNPROVED = auto()
    TASK = auto()
    PROTECTED = auto()


@dataclass(frozen=True, slots=True)
class Consumer:
    """A build step or a task. `memory` has its bytes in memory and swap, without the page cache."""

    cgroup: str
    kind: Kind
    memory: int
    service_id: str = ""
    reserved: int = 0

    @property
    def excess(self) -> int:
        return max(0, self.memory - self.reserved)


class Kill(NamedTuple):
    """The kernel has killed a process because the node had no memory left."""

    at: float
    has_hit_proved_task: bool
    swap_used: int = 0


class Stalls:
    """Measures for how long the node has stalled while its memory was nearly gone."""

    def __init__(self) -> None:
        self._readings = deque[Reading]()
        """Those of the last _STALL_SECONDS."""
        self._begin: Reading | None = None

    def observe(self, now: Reading) -> None:
        if now.available >= _NEARLY_GONE * now.total:
            self._readings.clear()
            self._begin = None
        self._readings.append(now)
        while len(self._readings) > 1 and now.at - self._readings[1].at >= _STALL_SECONDS:
            self._readings.popleft()
        if self._begin is None or not self._has_stalled_since(self._begin):
            self._begin = self._readings[0]

    @property
    def is_emergency(self) -> bool:
        return self._has_lasted(_LONG_STALL_SECONDS if self._can_swap else _STALL_SECONDS)

    @property
    def is_stuck(self) -> bool:
        """Whether the node will not recover by itself."""
        return not self._can_swap and self._has_lasted(_LONG_STALL_SECONDS)

    @property
    def _can_swap(self) -> bool:
        now = self._readings[-1]
        return now.swap_free >= _NEARLY_GONE * now.total

    def _has_lasted(self, seconds: float) -> bool:
        is_long = self._begin is not None and self._readings[-1].at - self._begin.at >= seconds
        return is_long and self._has_stalled_since(self._readings[0])

    def _has_stalled_since(self, first: Reading) -> bool:
        now = self._readings[-1]
        return now.stalled - first.stalled >= _STALLED_SHARE * (now.at - first.at)


class _Snapshot(NamedTuple):
    reading: Reading
    excess: Counter[str]


class Blame:
    """Finds who has taken the node's last memory. Growth counts, because the largest task is often innocent."""

    def __init__(self) -> None:
        self._snapshots = deque[_Snapshot]()

    def observe(self, now: Reading, consumers: Sequence[Consumer]) -> None:
        snapshots = self._snapshots
        if len(snapshots) > 1 and snapshots[-1].reading.at - snapshots[-2].reading.at < _SNAPSHOT_SECONDS:
            snapshots.pop()
        snapshots.append(_Snapshot(now, _by_service(consumers)))
        while now.at - snapshots[0].reading.at > _HISTORY_SECONDS:
            snapshots.popleft()

    def culprit(self, now: Reading, consumers: Sequence[Consumer], is_stuck: bool = False) -> Consumer | None:
        """Return what must end on a node that lacks memory; None if nobody is clearly to blame."""
        if found := _expendable(now, consumers) or self._grower(now.used, consumers):
            return found
        is_slow_leak = now.used - self._baseline(now.used).reading.used < _LAST_PART * now.total
        return _main_taker(consumers, Counter(), now.used / 2) if is_stuck and is_slow_leak else None

    def survivor(self, now: Reading, consumers: Sequence[Consumer], kill: Kill) -> Consumer | None:
        """Return what must end after the kernel has killed a process; None if that was enough."""
        peak = now.total + max(now.swap_used, kill.swap_used)
        is_still_full = peak - now.used < _LAST_PART * now.total
        if not kill.has_hit_proved_task:
            return _expendable(now, consumers) if is_still_full else None
        return self.culprit(now, consumers) if is_still_full else self._grower(peak, consumers)

    def _grower(self, peak: int, consumers: Sequence[Consumer]) -> Consumer | None:
        """Return who has caused at least half of the last rise to `peak` bytes, and still has that memory."""
        before = self._baseline(peak)
        rise = peak - before.reading.used
        return _main_taker(consumers, before.excess, max(rise / 2, _WORTH_ENDING * before.reading.total))

    def _baseline(self, peak: int) -> _Snapshot:
        """Return the last snapshot that is well below `peak`, or else the oldest."""
        lower = [item for item in self._snapshots if peak - item.reading.used >= _LAST_PART * item.reading.total]
        return lower[-1] if lower else self._snapshots[0]


def leading_score(suspect: Consumer, now: Reading, consumers: Sequence[Consumer]) -> int:
    """Return the OOM score that puts each process of `suspect` just before those of all other tasks."""
    largest = max((item.memory for item in consumers if item != suspect), default=0)
    return _SCORE_MARGIN + 1000 * largest // (now.total + now.swap_used + now.swap_free)


def _expendable(now: Reading, consumers: Sequence[Consumer]) -> Consumer | None:
    """Return the largest build step, or else the largest unproved task, unless their end would free almost nothing."""
    for kind in (Kind.BUILD, Kind.UNPROVED):
        group = [item for item in consumers if item.kind is kind]
        if sum(item.memory for item in group) >= _WORTH_ENDING * now.total:
            return max(group, key=lambda item: item.memory)
    return None


def _by_service(consumers: Sequence[Consumer]) -> Counter[str]:
    """Return the memory above the reservations. So a task that only replaces another one has not grown."""
    sums = Counter[str]()
    for item in consumers:
        sums[item.service_id] += item.excess
    return sums


def _main_taker(consumers: Sequence[Consumer], before: Counter[str], least: float) -> Consumer | None:
    """Return the largest task of the service that has grown most, if it has grown by `least` bytes."""
    growth = _by_service(consumers) - before
    found = [item for item in consumers if item.kind is not Kind.PROTECTED and growth[item.service_id] >= least]
    return max(found, key=lambda item: (growth[item.service_id], item.excess), default=None)
