"""Runs a new container's health check at times at which the engine would wait for its whole interval.

Engines before version 25 have no start interval, and later ones use it only in the start period. Only a success of an
early check counts.
"""

import asyncio
import time
from datetime import datetime

from core.clock import SECOND
from core.model import HealthCheck
from worker.engine.calls import Engine, Object
from worker.executor.containers import Container
from worker.executor.docker.execs import DockerExecs
from worker.executor.docker.health import Health
from worker.executor.execs import execute
from worker.executor.health_checks import EarlyPlan, command_of
from worker.task_errors import TaskError, TemporaryError


class EarlyChecks:
    """`config` is the inspected container's Config, and `check` its health check with all defaults."""

    def __init__(self, engine: Engine, container: Container, config: Object, check: HealthCheck) -> None:
        self._engine = engine
        self._container = container
        self._check = check
        self._command = command_of(check, config)

    async def run(self, plan: EarlyPlan, pid: int) -> None:
        """Record the container's health until the engine has found it. The caller cancels this at its end."""
        container = self._container
        async for _ in plan.turns(pid, lambda: container.healthy.done() or container.unhealthy.done()):
            if await self._passes():
                container.record_health(True)
                await self._count_failures(time.time())

    async def _passes(self) -> bool:
        """Run the check to its end, because the engine cannot kill it. A success after the timeout does not count."""
        begin = time.monotonic_ns()
        try:
            code, _ = await execute(DockerExecs(self._engine), self._container.id, self._command)
        except TaskError, TemporaryError:  # the container is paused or has ended, or the engine is away
            return False
        return code == 0 and time.monotonic_ns() - begin <= self._check.timeout

    async def _count_failures(self, since: float) -> None:
        """Count the engine's failed checks after the time `since` (s), until one of them has passed.

        The engine does not know of the early success, so it would ignore failures for the rest of the start period.
        """
        failures: set[str] = set()
        while len(failures) < self._check.retries:
            await asyncio.sleep(self._check.interval / SECOND)
            try:
                health = (await self._engine.inspect(self._container.id))["State"]["Health"]
            except TaskError, TemporaryError:
                continue
            if health["Status"] != Health.STARTING.value:
                return
            starts = (result["Start"] for result in health["Log"] or ())
            failures.update(start for start in starts if datetime.fromisoformat(start).timestamp() > since)
        self._container.record_health(False)
