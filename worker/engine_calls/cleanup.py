"""Ends a command in a container when the user who started it is gone. Docker would let the command run."""

import asyncio
import signal
import time
from contextlib import suppress
from pathlib import Path

from core.errors import Unavailable
from core.files import make_private_folder
from core.logs import logger
from worker.engine_calls.container_processes import Session, session_of
from worker.engine_calls.local_engine import LocalEngine

HANG_UP_SECONDS = 10.0
"""Seconds between SIGHUP and SIGKILL."""
_CHECK_SECONDS = 0.2
_RETRY_SECONDS = 5.0
"""Seconds between attempts to reach an engine that does not answer."""

log = logger("node.exec")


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
        try:
            session = await self._find(exec_id, hurry)
        except Unavailable:
            return
        if session is not None:
            log.info("ending a command in a container, because its user is gone", id=exec_id)
            await _end_session(session, hurry)
        self.ended(exec_id)

    async def _find(self, exec_id: str, hurry: asyncio.Event) -> Session | None:
        """Return the result of `_session` when the engine answers. Raises Unavailable if the daemon stops first."""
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
                    raise

    async def _session(self, exec_id: str) -> Session | None:
        """Return the command's session, or None if the command has ended or does not start within HANG_UP_SECONDS.

        Raises Unavailable if the engine does not answer.
        """
        end = time.monotonic() + HANG_UP_SECONDS
        while True:
            details = await self._engine.inspect(f"/exec/{exec_id}/json", HANG_UP_SECONDS)
            if details.get("Running") and details["Pid"]:
                return session_of(details["Pid"], details["ContainerID"])
            if not details or details["ExitCode"] is not None or time.monotonic() > end:
                return None
            await asyncio.sleep(_CHECK_SECONDS)


async def _end_session(session: Session, hurry: asyncio.Event) -> None:
    session.send(signal.SIGHUP)
    with suppress(TimeoutError):
        async with asyncio.timeout(HANG_UP_SECONDS):
            while session.members() and not hurry.is_set():
                await _pause(hurry, _CHECK_SECONDS)
    session.send(signal.SIGKILL)


async def _pause(hurry: asyncio.Event, seconds: float) -> None:
    """Return after `seconds`, or as soon as `hurry` is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await hurry.wait()
