"""Pauses containers, and runs commands in them, for backups."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Any

from core.files import make_private_folder
from core.log_frames import STDERR, FrameParser
from core.logs import logger
from worker.engine.calls import Engine, EngineError
from worker.executor.docker import pause_guard
from worker.executor.docker.health import is_in_start_period
from worker.programs import Program, started
from worker.task_errors import TaskError

_RESUME_SECONDS = 120.0
"""The time that the guard process has to resume the containers."""
_POLL_SECONDS = 0.2
_LONGEST_OUTPUT = 300

log = logger("worker.docker")


class PausingEngine(Engine):
    """`records` is a folder with a file for each container that pyswarm has paused."""

    def __init__(self, url: str, records: Path) -> None:
        super().__init__(url)
        self._records = records
        self._pausing = asyncio.Lock()
        """Allows one pause at a time, because a container can have several volumes."""

    async def running(self, containers: Collection[str]) -> dict[str, Mapping[str, Any]]:
        """Return the details of those containers that run or are paused, by id."""
        found = {}
        for container in containers:
            try:
                found[container] = await self.inspect(container)
            except EngineError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
        return {container: details for container, details in found.items() if details["State"]["Running"]}

    async def wait_for_start(self, containers: Collection[str]) -> None:
        """Wait until no container is in the start period of its health check, because a pause ends this period."""
        while True:
            if not any(is_in_start_period(found, time.time()) for found in (await self.running(containers)).values()):
                return
            await asyncio.sleep(1)

    @asynccontextmanager
    async def paused(self, containers: Collection[str], seconds: float) -> AsyncIterator[None]:
        """Pause the containers during the block. Containers that a user has paused stay paused.

        After `seconds`, resume them, cancel the block and raise TimeoutError. Raises TaskError if a container cannot be
        paused, or has not stayed paused, for example because its task was stopped.
        """
        async with self._pausing:
            make_private_folder(self._records)
            await self._resume_recorded()
            running = await self.running(containers)
            to_pause = [container for container, details in running.items() if not details["State"]["Paused"]]
            try:
                async with self._guard(to_pause, seconds) as guard, asyncio.timeout(seconds):
                    response = (await guard.stdout.readline()).decode().strip()
                    if response != pause_guard.PAUSED:
                        raise TaskError(f"cannot pause the containers: {response or 'the guard process has ended'}")
                    yield
                    if not running.keys() <= {entry["Id"] for entry in await self.paused_containers()}:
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

    async def execute(self, container: str, command: Collection[str]) -> tuple[int, str]:
        """Run the command in the container. Return its exit code and the end of its standard error."""
        exec_id = await self.create_exec(container, list(command))
        parser, output = FrameParser(), b""
        async with self.start_exec(exec_id) as chunks:
            async for chunk in chunks:
                for stream, data in parser.feed(chunk):
                    if stream == STDERR or data.startswith(b"OCI runtime"):
                        output = (output + data)[-_LONGEST_OUTPUT:]
        while True:
            state = await self.inspect_exec(exec_id)
            if state["ExitCode"] is not None and not state["Running"]:
                return state["ExitCode"], " ".join(output.decode(errors="replace").split())
            await asyncio.sleep(_POLL_SECONDS)

    def _guard(self, containers: Collection[str], seconds: float) -> AbstractAsyncContextManager[Program]:
        arguments = (self.url, str(self._records), str(seconds), *containers)
        return started((sys.executable, "-I", "-S", pause_guard.__file__, *arguments), _RESUME_SECONDS)

    async def _resume_recorded(self) -> bool:
        """Resume the containers that a killed guard process has left paused. Return whether none is left."""
        if containers := [record.name for record in self._records.glob("*")]:
            log.warning("resuming containers that a backup has left paused", containers=containers)
            async with self._guard((), 0) as guard:
                await guard.stdout.read()
        return not any(self._records.glob("*"))
