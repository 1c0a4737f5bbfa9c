"""Decides how long a push waits for the copies of its image. Times are seconds of a monotonic clock."""

from collections.abc import Collection, Mapping
from typing import NamedTuple

STUCK = 5.0
"""A push fails after this many seconds in which no holder is expected to complete its copy."""
SILENCE = 120.0
"""A push fails if each holder has told the same number of bytes for this many seconds."""
_COPY_TIMES = 2
"""A holder that does not respond to the question for its bytes counts as working for this many copy times."""


class _Count(NamedTuple):
    stored: int | None
    """None if the holder has never told it."""
    since: float


class PushWatch:
    """`copy_time` is the time after which a holder is late."""

    def __init__(self, copy_time: float, now: float) -> None:
        self._untold_limit = max(SILENCE, _COPY_TIMES * copy_time)
        self._copying: Collection[str] = ()
        self._expected_at = now
        self._counts: dict[str, _Count] = {}
        self._stalled: set[str] = set()

    def note_copying(self, node_ids: Collection[str], now: float) -> None:
        """Take the holders that are expected to complete their copies."""
        self._copying = node_ids
        if node_ids:
            self._expected_at = now

    def note_stored(self, stored: Mapping[str, int], now: float) -> None:
        """Take the bytes that holders have, by node id. A number also changes when a broken transfer begins again."""
        for node_id in self._copying:
            count = stored.get(node_id)
            known = self._counts.setdefault(node_id, _Count(count, now))
            if count is not None and count != known.stored:
                self._counts[node_id] = _Count(count, now)
                self._stalled.discard(node_id)
            elif now >= known.since + (self._untold_limit if count is None else SILENCE):
                self._stalled.add(node_id)

    def has_failed(self, now: float) -> bool:
        if self._copying:
            return self._stalled.issuperset(self._copying)
        return now > self._expected_at + STUCK
