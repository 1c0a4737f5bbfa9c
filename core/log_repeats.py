"""Limits how often the same warning or error is logged, for example by a loop that retries every second."""

from collections.abc import Callable

import structlog

FREE_REPEATS = 3
"""The number of times that the same event is logged in a period."""
PERIOD = 600.0
"""Seconds."""
_MAX_EVENTS = 1000


class RepeatLimit:
    """A processor for structlog. An event's field `skipped` counts the equal events that were not logged before it."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._seen: dict[str, tuple[float, int]] = {}
        """For each event: the start of its period, and its count in this period."""

    def __call__(self, _: object, level: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
        if level in ("debug", "info"):
            return event
        key, now = repr(event), self._now()
        start, count = self._seen.get(key, (now, 0))
        if now - start >= PERIOD:
            if count > FREE_REPEATS:
                event["skipped"] = count - FREE_REPEATS
            start, count = now, 0
        if len(self._seen) >= _MAX_EVENTS:
            self._seen.clear()
        self._seen[key] = start, count + 1
        if count >= FREE_REPEATS:
            raise structlog.DropEvent
        return event
