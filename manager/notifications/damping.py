"""Decides when a problem has lasted long enough for a message, and has been gone long enough for an all-clear."""

from dataclasses import dataclass

from core.clock import SECOND
from manager.notifications.causes import Problem, Problems

URGENT_DELAY = 15 * SECOND
OTHER_DELAY = 600 * SECOND
QUIET = 45 * SECOND
"""How long (ns) a problem must be gone. The time is four times as long after each return, up to MEMORY."""
MEMORY = 3600 * SECOND
"""A problem that comes back within this time (ns) after its end counts as a return."""


@dataclass(slots=True)
class _Seen:
    first: int
    last: int
    returns: int = 0
    is_due: bool = False
    is_absent: bool = False
    """Whether the last check lacked the problem. The time alone does not show this: a slow leader checks rarely."""

    @property
    def end(self) -> int:
        """The time (ns) after which the problem has ended, unless it is seen again."""
        factor: int = 4 ** min(self.returns, 10)
        return self.last + min(QUIET * factor, MEMORY)

    def has_ended(self, now: int) -> bool:
        return self.is_absent and now > self.end

    def begin_again(self, now: int) -> None:
        """Record that the problem is back after its end. This counts as a return only if a message was due."""
        if self.is_due:
            self.returns += 1
        self.first = now
        self.is_due = False


class Damping:
    """The leader's memory of recent problems. For a new leader, each problem has last been seen at its start."""

    def __init__(self, now: int) -> None:
        self._start = _Seen(now, now, is_absent=True)
        self._seen: dict[str, _Seen] = {}

    def observe(self, problems: Problems, now: int) -> dict[str, Problem]:
        """Take the present problems, and return those that are due for a message."""
        self._seen = {key: seen for key, seen in self._seen.items() if not seen.has_ended(now - MEMORY)}
        present = {*problems.by_key, *problems.unresolved}
        for key in self._seen.keys() - present:
            self._seen[key].is_absent = True
        due = {}
        for key in (*problems.by_key, *problems.unresolved):
            seen = self._seen.setdefault(key, _Seen(now, now))
            if seen.has_ended(now):
                seen.begin_again(now)
            seen.last = now
            seen.is_absent = False
            problem = problems.by_key.get(key)
            if problem is None:
                seen.first = now  # it gets its full delay when its own state shows again
                continue
            delay = URGENT_DELAY if problem.is_urgent else OTHER_DELAY
            if now - seen.first >= delay:
                seen.is_due = True
                due[key] = problem
        return due

    def has_ended(self, key: str, now: int) -> bool:
        return self._seen.get(key, self._start).has_ended(now)
