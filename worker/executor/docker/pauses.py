"""Pauses containers, and runs commands in them, for backups. Implements `worker.volumes.engine.Pauses`."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from http import HTTPStatus
from pathlib import Path

from core.files import make_private_folder
from core.logs import logger
from worker.engine.calls import Engine, Object, ignoring
from worker.executor.docker import pause_guard
from worker.executor.docker.execs import DockerExecs
from worker.executor.docker.health import is_in_start_period
from worker.executor.execs import execute
from worker.executor.labels import TASK_LABEL
from worker.programs import Program, started
from worker.task_errors import TaskError
from worker.volumes.engine import RunningContainer

_RESUME_SECONDS = 120.0
"""The time that the guard process has to resume the containers."""

log = logger("worker.docker")


class DockerPauses:
    """`records` is a folder with a file for each container that pyswarm has paused."""

    def __init__(self, engine: Engine, records: Path) -> None:
        self._engine = engine
        self._records = records
        self._pausing = asyncio.Lock()
        """Allows one pause at a time, because a container can have several volumes."""

    async def running(self, containers: Collection[str]) -> Sequence[RunningContainer]:
        return [_running_container(details) for details in await self._inspect_running(containers)]

    async def wait_for_start(self, containers: Collection[str]) -> None:
        """Wait until no container is in the start period of its health check, because a pause ends this period."""
        while True:
            if not any(is_in_start_period(found, time.time()) for found in await self._inspect_running(containers)):
                return
            await asyncio.sleep(1)

    @asynccontextmanager
    async def paused(self, containers: Collection[str], seconds: float) -> AsyncIterator[None]:
        """Containers that a user has paused stay paused."""
        async with self._pausing:
            make_private_folder(self._records)
            await self._resume_recorded()
            running = {details["Id"]: details for details in await self._inspect_running(containers)}
            to_pause = [container for container, details in running.items() if not details["State"]["Paused"]]
            try:
                async with self._guard(to_pause, seconds) as guard, asyncio.timeout(seconds):
                    response = (await guard.stdout.readline()).decode().strip()
                    if response != pause_guard.PAUSED:
                        raise TaskError(f"cannot pause the containers: {response or 'the guard process has ended'}")
                    yield
                    if not running.keys() <= {entry["Id"] for entry in await self._engine.paused_containers()}:
                        raise TaskError("a container was stopped or resumed during the pause: try again")
            finally:
                await self._resume_recorded()

    async def recover(self) -> None:
        """Resume the containers that stayed paused because both the daemon and the guard process were killed."""
        while True:
            async with self._pausing:
                if await self._resume_recorded():
                    return
            await asyncio.sleep(_RESUME_SECONDS)

    async def execute(self, container: str, command: Sequence[str]) -> tuple[int, str]:
        return await execute(DockerExecs(self._engine), container, command)

    async def _inspect_running(self, containers: Collection[str]) -> list[Object]:
        """Return the details of those containers that run or are paused."""
        found = []
        for container in containers:
            with ignoring(HTTPStatus.NOT_FOUND):
                found.append(await self._engine.inspect(container))
        return [details for details in found if details["State"]["Running"]]

    def _guard(self, containers: Collection[str], seconds: float) -> AbstractAsyncContextManager[Program]:
        arguments = (self._engine.url, str(self._records), str(seconds), *containers)
        command = (sys.executable, "-I", "-S", pause_guard.__file__, *arguments)
        return started(command, _RESUME_SECONDS, is_protected=True)

    async def _resume_recorded(self) -> bool:
        """Resume the containers that a killed guard process has left paused. Return whether none is left."""
        if containers := [record.name for record in self._records.glob("*")]:
            log.warning("resuming containers that a backup has left paused", containers=containers)
            async with self._guard((), 0) as guard:
                await guard.stdout.read()
        return not any(self._records.glob("*"))


def _running_container(details: Object) -> RunningContainer:
    mounts = details["HostConfig"].get("Mounts") or ()
    labels: dict[str, dict[str, str]] = {}
    for mount in mounts:
        labels.setdefault(mount.get("Source", ""), {}).update(mount.get("VolumeOptions", {}).get("Labels") or {})
    is_task = TASK_LABEL in (details["Config"]["Labels"] or {})
    return RunningContainer(details["Id"], details["Name"].lstrip("/"), is_task, labels)
