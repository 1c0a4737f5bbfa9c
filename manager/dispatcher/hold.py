"""Holds back assignments while many nodes connect to a new leader, as after a power cut.

Nodes report their lost tasks after their first assignments. The replacement of these tasks would delay the other
registrations, and would put all new tasks on the first nodes.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from core.clock import SECOND, Clock
from core.logs import logger
from manager.dispatcher.liveness import Liveness

_CHECK = SECOND // 5
"""The time between two checks whether nodes are still connecting."""

log = logger("manager.dispatcher")


class AssignmentHold:
    """Call `begin` before the first session is opened. Call `release_later` after `Liveness.expect`.

    `send` gets the id of each node whose assignments were held back.
    """

    def __init__(self, liveness: Liveness, clock: Clock, send: Callable[[str], None]) -> None:
        self.is_active = False
        self._liveness = liveness
        self._clock = clock
        self._send = send
        self._held: set[str] = set()

    def begin(self, nodes: int, standbys: int) -> None:
        """Hold back assignments if fewer than half of the nodes have standby sessions."""
        self.is_active = 2 * standbys < nodes

    def add(self, node_id: str) -> None:
        """Send the node's assignments when the hold ends."""
        if not self._held:
            log.info("assignments wait until the other nodes have connected")
        self._held.add(node_id)

    async def release_later(self) -> None:
        """End the hold when no more nodes connect, or at its time limit."""
        begin = self._clock.now()
        if self.is_active:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._liveness.timing.hold_limit / SECOND):
                    await self._wait_for_nodes()
        self.is_active = False
        held, self._held = self._held, set()
        if held:
            log.info("sending the waiting assignments", nodes=len(held), seconds=(self._clock.now() - begin) // SECOND)
        for node_id in held:
            self._send(node_id)

    async def _wait_for_nodes(self) -> None:
        """Wait until all nodes have connected, or none has connected for a heartbeat period."""
        quiet = 0
        while (missing := self._liveness.missing) and quiet < self._liveness.timing.heartbeat_period:
            await asyncio.sleep(_CHECK / SECOND)
            # Count checks instead of time: while the event loop is blocked, no node can connect.
            quiet = quiet + _CHECK if self._held and self._liveness.missing == missing else 0
