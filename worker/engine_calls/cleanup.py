"""Ends a command in a container when the user who started it is gone. Docker would let the command run."""

import asyncio
import os
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
import psutil

from core.errors import Unavailable
from core.files import make_private_folder
from core.logs import logger
from worker.engine_calls.container_processes import is_in_container
from worker.engine_calls.local_engine import EngineGone, LocalEngine

HANG_UP_SECONDS = 10.0
"""Seconds between SIGHUP and SIGKILL."""
_CHECK_SECONDS = 0.2
_RETRY_SECONDS = 5.0
"""Seconds between attempts to reach an engine that does not answer."""

log = logger("node.exec")


class _Session(NamedTuple):
    id: int = 0
    container_id: str = ""


class Cleanup:
    """The commands that run for users of other nodes.

    `folder` has an empty file for each command, named after its id in the engine. A restarted daemon reads
    these names, and ends the commands.
    """

    def __init__(self, engine: LocalEngine, folder: Path) -> None:
        self._engine = engine
        self._folder = folder
        self._ending: dict[asyncio.Task[None], asyncio.Event] = {}

    def resume(self) -> None:
        """End the commands that ran when the daemon was killed."""
        make_private_folder(self._folder)
        for file in self._folder.iterdir():
            self.end(file.name)

    def started(self, exec_id: str) -> None:
        (self._folder / exec_id).touch()

    def ended(self, exec_id: str) -> None:
        (self._folder / exec_id).unlink(missing_ok=True)

    def end(self, exec_id: str) -> None:
        """Send SIGHUP to the command and its children, and SIGKILL to those that are left after HANG_UP_SECONDS."""
        hurry = asyncio.Event()
        ending = asyncio.create_task(self._end(exec_id, hurry))
        self._ending[ending] = hurry
        ending.add_done_callback(self._ending.pop)

    async def close(self) -> None:
        """Send SIGKILL now, because the daemon stops."""
        for hurry in self._ending.values():
            hurry.set()
        if self._ending:
            await asyncio.wait(tuple(self._ending))

    async def _end(self, exec_id: str, hurry: asyncio.Event) -> None:
        session = await self._find(exec_id, hurry)
        if session is None:
            return
        if session.id:
            log.info("ending a command in a container, because its user is gone", id=exec_id)
            await _end_session(session, hurry)
        self.ended(exec_id)

    async def _find(self, exec_id: str, hurry: asyncio.Event) -> _Session | None:
        """Return the result of `_session` when the engine answers, or None if the daemon stops first."""
        is_logged = False
        while True:
            try:
                return await self._session(exec_id)
            except Unavailable as error:
                if not is_logged:
                    log.warning("a command in a container may still run", id=exec_id, reason=error.message)
                    is_logged = True
            await _pause(hurry, _RETRY_SECONDS)
            if hurry.is_set():
                return None

    async def _session(self, exec_id: str) -> _Session:
        """Return the command's session. Its id is 0 if the command has ended or does not start within HANG_UP_SECONDS.

        Raises Unavailable if the engine does not answer.
        """
        end = time.monotonic() + HANG_UP_SECONDS
        while True:
            details = await self._inspect(exec_id)
            if details.get("Running") and details["Pid"]:
                process, container = int(details["Pid"]), details["ContainerID"]
                return _Session(_session_of(process), container) if is_in_container(process, container) else _Session()
            if not details or details["ExitCode"] is not None or time.monotonic() > end:
                return _Session()
            await asyncio.sleep(_CHECK_SECONDS)

    async def _inspect(self, exec_id: str) -> dict[str, Any]:
        """Return the engine's description of a command; empty if the engine has no such command."""
        if not await self._engine.is_served():
            raise EngineGone(self._engine.url)
        try:
            async with (
                asyncio.timeout(HANG_UP_SECONDS),
                self._engine.request("GET", f"/exec/{exec_id}/json", None) as response,
            ):
                return dict(await response.json()) if response.status == 200 else {}
        except (aiohttp.ClientError, TimeoutError):
            raise EngineGone(self._engine.url) from None


async def _end_session(session: _Session, hurry: asyncio.Event) -> None:
    """End all processes of the session. Each command gets a new one, but with crun it is not the session's leader."""
    _signal(session, signal.SIGHUP)
    with suppress(TimeoutError):
        async with asyncio.timeout(HANG_UP_SECONDS):
            while _members(session) and not hurry.is_set():
                await _pause(hurry, _CHECK_SECONDS)
    _signal(session, signal.SIGKILL)


async def _pause(hurry: asyncio.Event, seconds: float) -> None:
    """Return after `seconds`, or as soon as `hurry` is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await hurry.wait()


def _signal(session: _Session, number: signal.Signals) -> None:
    for process in _members(session):
        with suppress(ProcessLookupError):
            os.kill(process, number)


def _members(session: _Session) -> list[int]:
    found = (process for process in psutil.pids() if _session_of(process) == session.id)
    return [process for process in found if is_in_container(process, session.container_id)]


def _session_of(process: int) -> int:
    try:
        return os.getsid(process)
    except ProcessLookupError:
        return 0
