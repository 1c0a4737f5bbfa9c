"""Marks a node as down if it sends no heartbeats."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from core.clock import SECOND, Clock
from core.logs import logger
from core.model import NodeState
from core.timing import ClusterTiming
from manager.dispatcher import nodes
from manager.dispatcher.writes import WriteQueue
from manager.rules.cluster_time import cluster_time
from manager.state.store import Transaction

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

    def take_overdue(self, now: int) -> list[str]:
        """Return the nodes whose deadline has passed. These nodes become suspect."""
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
        return min((*self._deadlines.values(), *expected), default=None)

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


_RETRY = 0.2
_MOST_NAMED = 10

log = logger("manager.dispatcher")


CatchUp = Callable[[], Awaitable[None]]
"""Waits until this manager has read the messages that it has received."""


class LivenessMonitor:
    """Calls `on_overdue` for each node that sends no heartbeats. Then marks the node as down in the store."""

    def __init__(
        self, liveness: Liveness, writes: WriteQueue, clock: Clock, catch_up: CatchUp, on_overdue: Callable[[str], None]
    ) -> None:
        self._catch_up = catch_up
        self._liveness = liveness
        self._writes = writes
        self._clock = clock
        self._on_overdue = on_overdue

    async def expect(self, node_ids: Sequence[str], standbys: Collection[str], delay: int) -> None:
        """Mark the nodes as UNKNOWN until they connect to this new leader. `standbys` are connected already."""
        unknown = [node_id for node_id in node_ids if node_id not in standbys]
        await self._set_states(unknown, NodeState.UNKNOWN, nodes.NOT_CONNECTED)
        self._liveness.expect(node_ids, self._clock.now(), bool(standbys), delay)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as writing:
            while True:
                now, deadline = self._clock.now(), self._liveness.next_deadline()
                period = self._liveness.timing.heartbeat_period
                pause = period if deadline is None else min(period, deadline - now)
                with self._extending_deadlines(max(0, pause)):
                    if pause > 0:
                        await asyncio.sleep(pause / SECOND)
                        continue
                    # A busy manager may not have read heartbeats that have arrived in time.
                    await self._catch_up()
                    if overdue := self._find(now):
                        writing.create_task(self._set_states(overdue, NodeState.DOWN, "heartbeat failure"))

    @contextmanager
    def _extending_deadlines(self, expected: int) -> Iterator[None]:
        """Extend the deadlines if the block takes much longer than `expected` (ns)."""
        time = asyncio.get_running_loop().time
        begin = time()
        yield
        late = int((time() - begin) * SECOND) - expected
        if late > self._liveness.timing.heartbeat_period // 2:
            log.warning("this manager was busy or suspended: extending heartbeat deadlines", seconds=late / SECOND)
            self._liveness.extend_deadlines(late)

    def _find(self, now: int) -> list[str]:
        overdue = self._liveness.take_overdue(now)
        if overdue:
            log.warning("nodes are down", count=len(overdue), nodes=overdue[:_MOST_NAMED])
        for node_id in overdue:
            self._on_overdue(node_id)
        return overdue

    async def _set_states(self, node_ids: Sequence[str], state: NodeState, message: str) -> None:
        """Set the state of those given nodes that still send no heartbeats. Retry failed writes.

        DOWN is not urgent, so that a node's last status reports are stored before its tasks are replaced.
        """

        def is_overdue(node_id: str) -> bool:
            return not self._liveness.is_alive(node_id)

        def decide(tx: Transaction, node_id: str) -> None:
            nodes.set_state(tx, node_id, state, message, is_overdue, cluster_time(tx, noticed_at))

        noticed_at = self._clock.now()
        while True:
            writes = [
                self._writes.submit(partial(decide, node_id=node_id), urgent=state is not NodeState.DOWN)
                for node_id in node_ids
            ]
            results = await asyncio.gather(*writes, return_exceptions=True)
            errors = [result for result in results if result is not None]
            if not errors:
                return
            log.warning("the state of nodes was not written; trying again", error=str(errors[0]))
            await asyncio.sleep(_RETRY)
