"""Continues a followed log on a new connection, without losing or repeating lines. This module does no I/O."""

from collections import Counter, deque
from datetime import UTC, datetime

from pyswarm.client.formatting import seconds_of

_REMEMBERED = 1_000
"""The number of timestamps that are kept for each task."""
_MOST_DELAY = 600.0
"""Seconds by which a node's lines may be behind the newest line. It limits how much is fetched again."""


class FollowedLog:
    """Recognizes lines by their task and their timestamp, which the API sends with a fixed width.

    `since` is the value of the first request. With `has_tail`, that request has left out old lines. `start` is its
    time on the manager's clock, in seconds since 1970, rounded down.

    It keeps many timestamps, because the last one may be that of a manager's warning, or may be out of order.
    """

    def __init__(self, since: str, has_tail: bool, start: float) -> None:
        self._since = float(since or 0)
        self._has_tail = has_tail
        self._start = start
        self._shown: dict[str, deque[str]] = {}
        self._expected: dict[str, Counter[str]] = {}
        """The shown lines that the present connection may send again."""
        self._oldest: dict[str, str] = {}
        """For each task, the time before which the present connection's lines are not wanted."""
        self._default_oldest = ""

    def is_new(self, task: str, timestamp: str) -> bool:
        """Return whether to show the line, and remember it if so."""
        if timestamp < self._oldest.get(task, self._default_oldest):
            return False
        expected = self._expected.get(task)
        if expected and expected[timestamp]:
            expected[timestamp] -= 1
            return False
        if task not in self._shown:
            self._shown[task] = deque(maxlen=_REMEMBERED)
        self._shown[task].append(timestamp)
        return True

    def resume(self) -> dict[str, str]:
        """Prepare for a new connection, and return the parameters that differ from those of the first request."""
        self._default_oldest = _timestamp_of(self._start) if self._has_tail else ""
        self._expected = {task: Counter(times) for task, times in self._shown.items()}
        self._oldest = {task: self._oldest_wanted(times) for task, times in self._shown.items()}
        return {"tail": "all", "since": f"{self._resume_time():.6f}"}

    def _oldest_wanted(self, times: deque[str]) -> str:
        if len(times) == _REMEMBERED:
            return min(times) + "+"  # just after it, because forgotten lines may have the same time
        if self._has_tail:
            return min(*times, _timestamp_of(self._start + 1))
        return ""

    def _resume_time(self) -> float:
        """Return the time from which lines may be missing. Nodes send their lines at their own speed."""
        newest = max((seconds_of(times[-1]) for times in self._shown.values()), default=0.0)
        if newest - _MOST_DELAY > self._start:
            return newest - _MOST_DELAY
        if not self._has_tail:
            return self._since
        oldest = min((seconds_of(times[0]) for times in self._shown.values()), default=self._start)
        return max(min(oldest, self._start) - 1, self._since)  # a second earlier, because floats round the time


def _timestamp_of(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
