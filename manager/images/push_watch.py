"""Decides how long a push waits for the copies of its image. Times are seconds of a monotonic clock.

A holder gives up a silent source by itself, and reports that. So a holder that does not tell its progress counts as
working: it may be too old for that, or the copy itself may fill its link.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

STUCK = 5.0
"""A push fails after this many seconds in which no holder is expected to complete its copy."""
SILENCE = 120.0
"""A push fails if each holder has told the same number of bytes for this many seconds."""


class _Count(NamedTuple):
    stored: int
    since: float


class PushWatch:
    def __init__(self, now: float) -> None:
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
        for node_id, count in stored.items():
            known = self._counts.get(node_id)
            if known is None or known.stored != count:
                self._counts[node_id] = _Count(count, now)
                self._stalled.discard(node_id)
            elif now >= known.since + SILENCE:
                self._stalled.add(node_id)

    def has_failed(self, now: float) -> bool:
        if self._copying:
            return self._stalled.issuperset(self._copying)
        return now > self._expected_at + STUCK
