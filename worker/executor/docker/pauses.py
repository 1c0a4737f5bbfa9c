"""Pauses containers, and runs commands in them, for backups. Implements `worker.volumes.engine.Pauses`."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from http import HTTPStatus
from pathlib import Path

from core.clock import SECOND
from core.files import make_private_folder
from core.logs import logger
from core.model import HealthCheck, TaskSpec
from worker.engine.calls import Engine, Object, ignoring
from worker.executor.docker import pause_guard
from worker.executor.docker.execs import DockerExecs
from worker.executor.docker.health import is_check_overdue, is_in_start_period
from worker.executor.execs import execute
from worker.executor.health_checks import command_of, effective_check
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

    async def wait_for_health_checks(self, containers: Collection[str]) -> None:
        """Wait for the end of the start periods, which a pause would cut short, and for overdue checks that fail.

        Only the engine's own runs make a container unhealthy. While a check passes, the pause need not wait for them.
        """
        await self._wait_while(containers, lambda details: is_in_start_period(details, time.time()))
        overdue = filter(_is_overdue, await self._inspect_running(containers))
        failing = [details["Id"] for details in overdue if not await self._passes_check(details)]
        await self._wait_while(failing, _is_overdue)

    async def _wait_while(self, containers: Collection[str], condition: Callable[[Object], bool]) -> None:
        while any(map(condition, await self._inspect_running(containers))):  # noqa: ASYNC110
            await asyncio.sleep(1)

    async def _passes_check(self, details: Object) -> bool:
        check = _check_of(details)
        assert check is not None
        try:
            async with asyncio.timeout(check.timeout / SECOND):
                code, _ = await self.execute(details["Id"], command_of(check, details["Config"]))
        except TimeoutError, TaskError:
            return False
        return code == 0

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


def _check_of(details: Object) -> HealthCheck | None:
    return effective_check(TaskSpec(), details["Config"])


def _is_overdue(details: Object) -> bool:
    check = _check_of(details)
    if check is None or details["State"]["Paused"]:
        return False
    return is_check_overdue(details, check.interval, time.time())


def _running_container(details: Object) -> RunningContainer:
    mounts = details["HostConfig"].get("Mounts") or ()
    labels: dict[str, dict[str, str]] = {}
    for mount in mounts:
        labels.setdefault(mount.get("Source", ""), {}).update(mount.get("VolumeOptions", {}).get("Labels") or {})
    is_task = TASK_LABEL in (details["Config"]["Labels"] or {})
    return RunningContainer(details["Id"], details["Name"].lstrip("/"), is_task, labels)
