"""Adds rates to the progress of copies. This module does no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass

from core.units import format_rate, format_size
from pyswarm.client.progress.report import Line

_SHORTEST_TIME = 3.0
"""Seconds before a rate is shown. Nodes report their bytes only about once a second."""
_LOG_PERIOD = 30.0
"""Seconds between two rates in a log."""


@dataclass
class _Copy:
    first_count: int
    first_at: float
    logged: str = ""
    logged_at: float = 0.0


class Rates:
    """Averages each bar's bytes per second, from the first time that it was shown."""

    def __init__(self) -> None:
        self._copies: dict[str, _Copy] = {}

    def added(self, lines: Sequence[Line], now: float) -> list[Line]:
        """Return the lines, with a rate after each bar. `now` is in seconds of a monotonic clock."""
        before, self._copies = self._copies, {}
        result = []
        for line in lines:
            result.append(line)
            if line.progress is None:
                continue
            copy = before.get(line.label)
            if copy is None or line.progress < copy.first_count:  # a copy has begun
                copy = _Copy(line.progress, now)
            self._copies[line.label] = copy
            if now - copy.first_at >= _SHORTEST_TIME:
                result.append(_rate_line(copy, line.label, line.progress, now))
        return result


def _rate_line(copy: _Copy, label: str, count: int, now: float) -> Line:
    rate = format_rate((count - copy.first_count) / (now - copy.first_at))
    if not copy.logged or now >= copy.logged_at + _LOG_PERIOD:
        copy.logged = f"{rate}, {format_size(count)} so far"
        copy.logged_at = now
    return Line(f"{label} at", rate, logged=copy.logged)
