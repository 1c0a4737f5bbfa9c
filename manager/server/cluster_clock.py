"""The clock of a manager's controllers and commands. `timekeeping` has its rules."""

import asyncio
from contextlib import suppress

from core.clock import SECOND, Clock, SteadyClock
from core.errors import PyswarmError
from core.logs import logger
from manager.rules.cluster_time import cluster_time
from manager.server.timekeeping import Timekeeper
from manager.state.replicator import Replicator
from manager.state.store import Store

CHECK_SECONDS = 1.0

log = logger("manager.clock")


class ClusterClock:
    """Implements `Clock`. It shows the cluster's time, which steps only together with the stored times."""

    def __init__(self, store: Store, steady: SteadyClock, system: Clock) -> None:
        self._store = store
        self._steady = steady
        self._system = system
        self._keeper = Timekeeper()

    def now(self) -> int:
        return cluster_time(self._store, self._steady.now()) if self._steady.is_set else self._system.now()

    def take_over(self) -> None:
        """Begin to lead. The store must have all entries of earlier terms."""
        steady = self._steady.now() if self._steady.is_set else None
        self._steady.set(self._keeper.take_over(self._store, steady, self._system.now()))
        self._steady.is_leading = True

    def hand_over(self) -> None:
        self._steady.is_leading = False
        self._keeper = Timekeeper()

    async def keep(self, replicator: Replicator) -> None:
        """Record the steps of the system's clock until cancelled. Start this before the controllers."""
        while True:
            if self._keeper.is_due(self._store, self._steady.now(), self._system.now()):
                with suppress(PyswarmError):  # the difference remains, so the next check finds it again
                    await self._record(replicator)
            await asyncio.sleep(CHECK_SECONDS)

    async def _record(self, replicator: Replicator) -> None:
        before = cluster_time(self._store, 0)
        await replicator.update(lambda tx: self._keeper.record(tx, self._steady.now(), self._system.now()), alone=True)
        if step := cluster_time(self._store, 0) - before:
            log.warning("the cluster's time follows a step of the system's clock", seconds=round(step / SECOND))
