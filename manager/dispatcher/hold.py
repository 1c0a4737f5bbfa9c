"""Holds back assignments while many nodes connect to a new leader, as after a power cut.

Nodes report their lost tasks after their first assignments. The replacement of these tasks would delay the other
registrations, and would put all new tasks on the first nodes.
"""

import asyncio
from collections.abc import Mapping

from core.clock import SECOND, Clock
from core.logs import logger
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.session import AgentSession

_LIMIT_SPREADS = 20
"""Assignments wait for at most this multiple of the result of `reconnection_spread`."""
_CHECK = SECOND // 5
"""The time between two checks whether nodes are still connecting."""

log = logger("manager.dispatcher")


class AssignmentHold:
    """Call `begin` before the first session is opened. Call `release_later` after `Liveness.expect`."""

    def __init__(self, liveness: Liveness, clock: Clock, sessions: Mapping[str, AgentSession]) -> None:
        self.is_active = False
        self._liveness = liveness
        self._clock = clock
        self._sessions = sessions
        self._held: set[str] = set()

    def begin(self, spread: int, nodes: int, standbys: int) -> None:
        """Hold back assignments if fewer than half of the nodes have standby sessions, unless `spread` is 0.

        `spread` is the result of `reconnection_spread`, which is 0 in small clusters.
        """
        self.is_active = spread > 0 and 2 * standbys < nodes

    def add(self, node_id: str) -> None:
        """Send the node's assignments when the hold ends."""
        if not self._held:
            log.info("assignments wait until the other nodes have connected")
        self._held.add(node_id)

    async def release_later(self, spread: int) -> None:
        """End the hold when no more nodes connect. `spread` is the result of `reconnection_spread`."""
        begin = self._clock.now()
        if self.is_active:
            await self._wait_for_nodes(begin + _LIMIT_SPREADS * spread)
        self.is_active = False
        held, self._held = self._held, set()
        if held:
            log.info("sending the waiting assignments", nodes=len(held), seconds=(self._clock.now() - begin) // SECOND)
        for node_id in held & self._sessions.keys():
            self._sessions[node_id].send_assignments()

    async def _wait_for_nodes(self, end: int) -> None:
        """Wait until all nodes have connected, none has connected for a heartbeat period, or the time `end` (ns)."""
        quiet = 0
        while (missing := self._liveness.missing) and quiet < self._liveness.period and self._clock.now() < end:
            await asyncio.sleep(_CHECK / SECOND)
            # Count checks instead of time: while the event loop is blocked, no node can connect.
            quiet = quiet + _CHECK if self._held and self._liveness.missing == missing else 0
