"""Decides whether a disk needs attention, and describes what takes its space. Times are seconds."""

from collections import deque
from collections.abc import Mapping
from enum import Enum, auto
from itertools import pairwise

from core.units import format_size

FULL, RECOVERED = 0.85, 0.82
"""The used shares at which a report begins and ends. The gap keeps it from coming and going."""
SOON = 2 * 24 * 3600.0
SAMPLE_SECONDS = 600.0
_SAMPLES_PER_PERIOD, _PERIODS = 6, 3
_SHOWN = 3
LOGS = "the logs of "
"""Begins the name of a service's logs among the users of a disk."""


class Unit(Enum):
    """The unit of a disk's capacity."""

    BYTES = auto()
    INODES = auto()

    def show(self, amount: int) -> str:
        return format_size(amount) if self is Unit.BYTES else f"{amount:,} inodes"


class Trend:
    """The recent use of one disk's bytes or inodes."""

    def __init__(self, unit: Unit = Unit.BYTES) -> None:
        self._unit = unit
        self._samples: deque[tuple[float, int]] = deque(maxlen=_SAMPLES_PER_PERIOD * _PERIODS + 1)
        self._is_reported = False

    def problem(self, used: int, free: int, now: float) -> str:
        """Take a measurement. Return words such as `is 86 % full`, or an empty text if the disk needs no attention."""
        if not self._samples or now >= self._samples[-1][0] + SAMPLE_SECONDS:
            self._samples.append((now, used))
        share, growth = used / max(1, used + free), self._growth()
        text = f"is {int(share * 100)} % full, with {self._unit.show(free)} free"
        if growth > 0 and free / growth < SOON * (1.5 if self._is_reported else 1):
            text += f", and will be full in about {max(1, round(free / growth / 3600))} h"
        elif share < (RECOVERED if self._is_reported else FULL):
            text = ""
        self._is_reported = bool(text)
        return text

    def _growth(self) -> float:
        """Return the growth per second in the slowest of the last three hours, so that a single pull is no trend."""
        if len(self._samples) != self._samples.maxlen:
            return 0.0
        marks = list(self._samples)[::_SAMPLES_PER_PERIOD]
        return min((used - was) / (at - before) for (before, was), (at, used) in pairwise(marks))


def described(sizes: Mapping[str, int], used: int, unit: Unit = Unit.BYTES) -> str:
    """Return a sentence about the largest users of a disk, and what to do."""
    users = {**sizes, "other files": used - sum(sizes.values())}
    largest = [name for name in sorted(users, key=lambda name: -users[name])[:_SHOWN] if users[name] > used // 100]
    advice = "Free space, or enlarge the disk"
    if unit is Unit.INODES:
        advice = "Each file takes an inode, whatever its size: delete files, or enlarge the disk"
    elif largest and largest[0].startswith(LOGS):
        advice = "Limit the logs with `pyswarm update --log-limit 50m` or the option max-size, and replace the tasks"
    return f"The most is in {', '.join(f'{name} ({unit.show(users[name])})' for name in largest)}. {advice}"
