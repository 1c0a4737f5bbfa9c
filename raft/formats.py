"""The formats of the members' versions, and the rule that the newest version leads.

A leader serves only nodes of its own version. If an earlier version went on leading during an upgrade, it would replace
the tasks to which upgraded nodes still send clients.
"""

from core.levels import FIRST, LEVEL

_PAUSE = 5.0
"""Seconds between two attempts to replace a leader. One that fails leaves the cluster without a leader for a moment."""


class Formats:
    def __init__(self, own_id: str) -> None:
        self._known = {own_id: LEVEL}
        self._next_attempt = 0.0

    def record(self, node_id: str, stated: int) -> None:
        """Record the format that a member states when it connects. Version 0.1.0 states 0."""
        self._known[node_id] = max(FIRST, stated)

    def of(self, node_id: str) -> int:
        """Return the format of a member, or 0 if it has not connected yet."""
        return self._known.get(node_id, 0)

    def should_replace(self, leader_id: str, now: float) -> bool:
        """Return whether to start an election now, because the leader has an earlier version. `now` is in seconds."""
        if not 0 < self.of(leader_id) < LEVEL or now < self._next_attempt:
            return False
        self._next_attempt = now + _PAUSE
        return True
