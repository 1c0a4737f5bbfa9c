"""The deadlines of the nodes' heartbeats."""

from collections.abc import Iterable

from core.timing import ClusterTiming

_FEW_SHARE = 10
"""If at most 1/10 of the nodes have not connected to a new leader, these nodes have probably failed."""


class Liveness:
    """The deadlines (ns) of the next heartbeats.

    A node becomes suspect when its connection ends or its deadline passes. It stays suspect until it reconnects
    or is marked as down.
    """

    def __init__(self, timing: ClusterTiming) -> None:
        self.timing = timing
        self._deadlines: dict[str, int] = {}
        self._suspects: set[str] = set()
        self._postponed: dict[str, int] = {}
        """The time (ns) that `postpone` has added to each node's present deadline."""
        self._expected: set[str] = set()
        """Nodes that have not connected to this new leader yet. They have a common deadline."""
        self._expected_until = 0
        self._earliest = 0
        """The common deadline is not earlier than this time (ns)."""
        self._extension = 0
        """The common deadline is at least this many ns after the newest connection."""
        self._few = 0
        self._longer_period_until = 0
        """Until this time (ns), the next heartbeat of a node may still follow an earlier, longer period."""
        self._held_until = 0

    def change_timing(self, timing: ClusterTiming, now: int) -> None:
        """Use new times. A node applies a shorter period only after the heartbeat that it has already scheduled."""
        if timing.heartbeat_period < self.timing.heartbeat_period:
            self._longer_period_until = max(self._longer_period_until, now + self.timing.heartbeat_period)
        self.timing = timing

    def expect(self, node_ids: Iterable[str], now: int, has_standbys: bool = False, delay: int = 0) -> None:
        """Set a deadline for the nodes that have not connected to this new leader yet.

        The deadline is late while many nodes are missing, because the managers or the network may be too busy.
        Each new connection can extend the deadline, because the other nodes may be waiting for their turn.

        Nodes with standby sessions connect at once. If there are such nodes, the others still get the time to notice
        that the old leader hangs. All get `delay` (ns) more, the time in which they may still use longer ping times.
        """
        self._expected = {node_id for node_id in node_ids if node_id not in self._deadlines}
        limit, grace = self.timing.takeover_limit, self.timing.takeover_grace
        self._earliest = now + delay + limit + (grace // 2 if has_standbys else 0)
        self._expected_until = now + delay + limit + grace
        self._extension = min(limit, grace)
        self._few = len(self._expected) // _FEW_SHARE

    def heartbeat(self, node_id: str, now: int) -> None:
        self._connected(node_id, now)
        self._deadlines[node_id] = max(now, self._longer_period_until) + self.timing.heartbeat_limit

    def registering(self, node_id: str, now: int) -> None:
        """Count the node as alive while its registration is stored. Then call `registered` or `not_registered`."""
        self._connected(node_id, now)
        self._deadlines[node_id] = now + self.timing.registration_limit

    def registered(self, node_id: str, now: int) -> None:
        """Set the deadline of the first heartbeat, which may come late if many nodes register together."""
        self._postponed.pop(node_id, None)
        self._deadlines[node_id] = now + self.timing.jitter + self.timing.heartbeat_limit

    def not_registered(self, node_id: str, now: int, has_session: bool) -> None:
        """Set the deadline of the node's next attempt. A node without an open session becomes suspect."""
        self._connected(node_id, now)
        self._deadlines[node_id] = now + self.timing.retry_limit
        if not has_session:  # the node may still be stored as ready, but must get no tasks
            self._suspects.add(node_id)

    def reconnected(self, node_id: str) -> None:
        self._suspects.discard(node_id)

    def disconnected(self, node_id: str) -> None:
        """Make the node suspect. Extend its deadline by the longest pause before the node connects again."""
        if node_id in self._deadlines:
            self._deadlines[node_id] += self.timing.jitter
            self._suspects.add(node_id)

    def postpone(self, node_id: str, now: int) -> bool:
        """Extend the deadline once, by the time for another call. Return whether the original deadline has passed."""
        if node_id not in self._deadlines:
            return False
        if node_id not in self._postponed:
            self._postponed[node_id] = self.timing.retry_limit
            self._deadlines[node_id] += self.timing.retry_limit
        return now >= self._deadlines[node_id] - self._postponed[node_id]

    def forget(self, node_id: str) -> None:
        """Stop tracking a node that is recorded as down or removed."""
        self._postponed.pop(node_id, None)
        self._deadlines.pop(node_id, None)
        self._expected.discard(node_id)
        self._suspects.discard(node_id)

    def is_alive(self, node_id: str) -> bool:
        return node_id in self._deadlines or node_id in self._expected

    @property
    def missing(self) -> int:
        """The number of nodes that have not connected to this new leader yet."""
        return len(self._expected)

    def has_connected(self, node_id: str) -> bool:
        return node_id in self._deadlines

    def is_suspect(self, node_id: str) -> bool:
        return node_id in self._suspects

    def is_silent(self, node_id: str, now: int) -> bool:
        """Return whether a node that counts as alive is overdue, or soon will be."""
        return self._deadlines.get(node_id, self._expected_until) - now < self.timing.heartbeat_limit // 2

    def are_most_silent(self, now: int) -> bool:
        """Return whether most nodes are silent. One of all nodes is the leader's own, which does not count."""
        alive = (*self._deadlines, *self._expected)
        return 2 * sum(self.is_silent(node_id, now) for node_id in alive) > len(alive) - 1

    def hold(self, until: int) -> None:
        """Let no node be overdue before this time (ns)."""
        self._held_until = until

    def take_overdue(self, now: int) -> list[str]:
        """Return the nodes whose deadline has passed. These nodes become suspect."""
        if now < self._held_until:
            return []
        gone = [node_id for node_id, deadline in self._deadlines.items() if deadline <= now]
        for node_id in gone:
            del self._deadlines[node_id]
        if self._expected_until <= now:
            gone += self._expected
            self._expected.clear()
        self._suspects.update(gone)
        return gone

    def next_deadline(self) -> int | None:
        expected = (self._expected_until,) if self._expected else ()
        first = min((*self._deadlines.values(), *expected), default=None)
        return None if first is None else max(first, self._held_until)

    def extend_deadlines(self, duration: int) -> None:
        """Extend all deadlines by `duration` (ns), the time for which this manager did not run."""
        for node_id in self._deadlines:
            self._deadlines[node_id] += duration
        self._earliest += duration
        self._expected_until += duration

    def _connected(self, node_id: str, now: int) -> None:
        self._postponed.pop(node_id, None)
        if node_id in self._expected:
            self._expected.discard(node_id)
            earliest = self._earliest if len(self._expected) <= self._few else self._expected_until
            self._expected_until = max(earliest, now + self._extension)
