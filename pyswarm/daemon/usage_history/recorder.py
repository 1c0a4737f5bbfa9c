"""The leader's loop that measures the cluster, and gives the managers the points of each minute."""

import asyncio
from contextlib import aclosing
from time import time_ns

from core.errors import PyswarmError
from core.limits import MAX_HISTORY_NODES, MAX_HISTORY_SERVICES
from core.logs import logger
from core.model import Service
from core.model.traffic import RouteCounts
from core.settings.service import settings_of
from manager.server.manager import Manager
from pyswarm.daemon.findings import findings_of
from pyswarm.daemon.usage import ClusterUsage
from pyswarm.daemon.usage_history.copies import write_copies
from pyswarm.daemon.usage_history.points import Minutes, alerts_in

SAMPLE_SECONDS = 20.0

log = logger("node")


class UsageRecorder:
    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._store = manager.store

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await asyncio.sleep(SAMPLE_SECONDS)  # a new leader first needs the nodes' sessions
            try:
                await self._record()
            except PyswarmError as error:
                log.info("cannot record the history of usage; retrying", reason=error.message)

    async def _record(self) -> None:
        """Record for as long as the cluster is within the limits."""
        manager = self._manager
        usage = ClusterUsage(manager.streams, manager.control, {}, each_task=False, interval=SAMPLE_SECONDS)
        if not self._is_within_limits():
            return
        minutes = Minutes(time_ns(), self._totals())
        async with aclosing(usage.results()) as samples:
            while self._is_within_limits():
                minutes.add(await anext(samples))
                if minutes.is_due(time_ns()):
                    await self._write(minutes)

    async def _write(self, minutes: Minutes) -> None:
        of_objects, of_services = await findings_of(self._manager.control, {})
        alerts = alerts_in(self._store, of_objects, of_services)
        minute = minutes.finish(self._store, self._totals(), alerts, time_ns())
        await write_copies(self._manager.streams, self._store, minute)

    def _is_within_limits(self) -> bool:
        nodes, _ = self._store.size()
        return nodes <= MAX_HISTORY_NODES and len(self._store.all(Service)) <= MAX_HISTORY_SERVICES

    def _totals(self) -> dict[str, RouteCounts]:
        """Return the counters of each service that has routes, or had requests through earlier ones."""
        totals = {}
        for service in self._store.services():
            traffic = self._manager.traffic.totals(service.id)
            total = traffic.stable + traffic.canary
            if total.requests or settings_of(service.spec).routes:
                totals[service.id] = total
        return totals
