"""Pauses containers, and runs commands in them, for backups. Implements `worker.volumes.engine.Pauses`."""

import asyncio
import time
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from core.files import make_private_folder
from core.logs import logger
from worker.executor.execs import Execs, execute
from worker.executor.native.container import NativeContainer
from worker.executor.native.containers import NativeContainers
from worker.executor.native.health import is_in_start_period
from worker.programs import started
from worker.task_errors import TaskError
from worker.volumes.engine import RunningContainer

_GUARD = """
trap : INT TERM HUP
seconds=$1 value=$2
shift 2
echo
timeout --foreground "$seconds" cat
for file; do echo "$value" >"$file"; done
"""
"""Thaws cgroups at a signal, after a time, or at the end of its input, which means that the daemon was killed."""
_GUARD_DELAY = 1.0
"""Seconds by which the guard is later than the daemon's own timeout."""

log = logger("worker.native")


class NativePauses:
    """`records` is a folder with a file for each container that pyswarm has paused."""

    def __init__(self, containers: NativeContainers, execs: Execs, records: Path) -> None:
        self._containers = containers
        self._execs = execs
        self._records = records
        self._pausing = asyncio.Lock()
        """Allows one pause at a time, because a container can have several volumes."""

    async def running(self, containers: Collection[str]) -> Sequence[RunningContainer]:
        return [_running_container(container) for container in await self._running(containers)]

    async def wait_for_health_checks(self, containers: Collection[str]) -> None:
        """Wait for the start periods, so that a backup's command finds the program ready. No pause delays a check."""
        while any(map(_is_starting, await self._running(containers))):  # noqa: ASYNC110
            await asyncio.sleep(1)

    @asynccontextmanager
    async def paused(self, containers: Collection[str], seconds: float) -> AsyncIterator[None]:
        """Containers that a user has paused stay paused."""
        async with self._pausing:
            running = await self._running(containers)
            self._resume_recorded()
            to_pause = [container for container in running if not container.is_paused]
            files = [container.cgroup.freezer for container in to_pause]
            arguments: list[str | Path] = [str(seconds + _GUARD_DELAY), files[0].thawed if files else ""]
            arguments += (each.path for each in files)
            command = ("sh", "-c", _GUARD, "pause-guard", *arguments)
            async with started(command, _GUARD_DELAY, is_protected=True) as guard:
                try:
                    async with asyncio.timeout(seconds):
                        await guard.stdout.readline()
                        make_private_folder(self._records)
                        for container in to_pause:
                            await self._pause(container)
                        yield
                    if not all(container.is_paused for container in running):
                        raise TaskError("a container was stopped or resumed during the pause: try again")
                finally:
                    self._resume_recorded()

    async def recover(self) -> None:
        await self._containers.ready()
        async with self._pausing:
            if any(self._records.glob("*")):
                log.warning("resuming containers that a backup has left paused")
                self._resume_recorded()

    async def execute(self, container: str, command: Sequence[str]) -> tuple[int, str]:
        return await execute(self._execs, container, command)

    async def _running(self, ids: Collection[str]) -> list[NativeContainer]:
        await self._containers.ready()
        return [container for container in self._containers.all() if container.id in ids and container.is_running]

    async def _pause(self, container: NativeContainer) -> None:
        """Pause the container. A cancelled call waits for this, because the thread would freeze it after the thaw."""
        (self._records / container.id).touch()
        pausing = asyncio.create_task(container.pause())
        try:
            await asyncio.shield(pausing)
        finally:
            await asyncio.gather(pausing, return_exceptions=True)

    def _resume_recorded(self) -> None:
        for record in list(self._records.glob("*")):
            if (container := self._containers.get(record.name)) is not None:
                container.unpause()
            record.unlink()


def _is_starting(container: NativeContainer) -> bool:
    age = time.time_ns() - container.state.started_at
    return container.check is not None and is_in_start_period(container.health, container.check, age)


def _running_container(container: NativeContainer) -> RunningContainer:
    labels: dict[str, dict[str, str]] = {}
    for mount in container.task.spec.container.mounts:
        labels.setdefault(mount.source, {}).update(mount.volume.labels if mount.volume else {})
    return RunningContainer(container.id, container.name, True, labels)
