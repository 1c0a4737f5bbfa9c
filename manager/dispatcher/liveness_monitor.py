"""Marks a node as down if it sends no heartbeats, unless the leader itself is at fault."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from core.clock import SECOND, Clock
from core.errors import PyswarmError
from core.logs import logger
from core.model import NodeState
from manager.dispatcher import nodes
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.self_check import SelfCheck
from manager.dispatcher.writes import WriteQueue
from manager.rules.cluster_time import cluster_time
from manager.state.store import Transaction

_RETRY = 0.2
_MOST_NAMED = 10

log = logger("manager.dispatcher")


CatchUp = Callable[[], Awaitable[None]]
"""Waits until this manager has read the messages that it has received."""
HandOver = Callable[[], Awaitable[None]]
"""Like `Consensus.transfer_leadership`."""


class LivenessMonitor:
    """Calls `on_overdue` for each node that sends no heartbeats. Then marks the node as down in the store."""

    def __init__(
        self,
        liveness: Liveness,
        writes: WriteQueue,
        clock: Clock,
        catch_up: CatchUp,
        on_overdue: Callable[[str], None],
        self_check: SelfCheck,
        hand_over: HandOver,
    ) -> None:
        self._self_check = self_check
        self._hand_over = hand_over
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
                    else:  # a busy manager may not have read heartbeats that have arrived in time
                        await self._catch_up()
                if pause <= 0 or self._self_check.has_doubts:
                    await self._check_self()
                if pause <= 0 and (overdue := self._find(now)):
                    writing.create_task(self._set_states(overdue, NodeState.DOWN, "heartbeat failure"))

    async def _check_self(self) -> None:
        before = self._self_check.fault
        must_hand_over = self._self_check.examine(self._clock.now())
        if (fault := self._self_check.fault) not in (None, before):
            log.warning("this leader is at fault, and tries to hand over", fault=str(fault))
        if must_hand_over:
            try:
                await self._hand_over()
            except PyswarmError as error:
                log.warning("this leader cannot hand over", reason=error.message)

    @contextmanager
    def _extending_deadlines(self, expected: int) -> Iterator[None]:
        """Extend the deadlines if the block takes much longer than `expected` (ns)."""
        now = asyncio.get_running_loop().time
        begin, cpu_time = now(), time.process_time_ns()
        yield
        late = int((now() - begin) * SECOND) - expected
        if expected:
            self._self_check.woke_up(late, time.process_time_ns() - cpu_time)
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
