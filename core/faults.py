"""Restarts the daemon's background work after unexpected exceptions, and shows them to the user."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from random import Random

from core.backoff import Backoff
from core.errors import PyswarmError
from core.logs import exception_listeners, logger
from core.text import printable

SHOWN_SECONDS = 300.0
"""A fault is shown for this long after it last occurred."""
_MOST_SHOWN = 5
_MAX_TEXT = 200
_LONGEST_PAUSE = 60.0
_BACKGROUND = ("node", "worker", "ingress", "manager", "raft")
"""The loggers of background work. The caller of a failed API request gets the error in the response."""
_OF_ASYNCIO = {
    "Task exception was never retrieved": "a background task failed",
    "Exception in callback": "a timer or callback failed",
}
"""The beginnings of asyncio's log messages, and the events that are shown for them."""

Part = Callable[[], Awaitable[None]]
"""A part of the daemon's background work. It can be called again after an exception."""

log = logger("node")


def describe(error: BaseException) -> str:
    """Return the exception as one short line. `repr` is not used, because it can contain processed data."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, PyswarmError | OSError) and str(error):
        return str(error)
    first_line = str(error).partition("\n")[0]
    return printable(f"internal error ({type(error).__name__}: {first_line}".removesuffix(": ")[:_MAX_TEXT]) + ")"


async def keep_running(name: str, run: Part) -> None:
    """Call `run` until it returns. After an exception, log it and call `run` again, with backoff."""
    backoff = Backoff(Random(), first=1.0, limit=_LONGEST_PAUSE)
    now, task = asyncio.get_running_loop().time, asyncio.current_task()
    assert task is not None
    while True:
        started_at = now()
        try:
            return await run()
        except asyncio.CancelledError:
            if task.cancelling():
                raise
            log.exception(f"{name} failed; restarting it")  # it waited for other work, which was cancelled
        except Exception:
            log.exception(f"{name} failed; restarting it")
            if task.cancelling():  # it failed in its clean-up
                raise asyncio.CancelledError from None
        if now() - started_at > _LONGEST_PAUSE:
            backoff.reset()
        await asyncio.sleep(backoff.next())


async def keep_all_running(parts: Mapping[str, Part | None]) -> None:
    """Run the parts, by name, until all have returned. A part that fails is restarted, and the others continue."""
    async with asyncio.TaskGroup() as group:
        for name, run in parts.items():
            if run is not None:
                group.create_task(keep_running(name, run))


class Faults:
    """Collects the exceptions that background work logs between `start` and `stop`."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._found: dict[str, tuple[str, float]] = {}
        """For each log event: its message, and the time at which the message expires."""

    def start(self) -> None:
        exception_listeners.add(self.record)

    def stop(self) -> None:
        exception_listeners.discard(self.record)

    @property
    def messages(self) -> tuple[str, ...]:
        found = sorted(self._found.copy().values())  # other threads log too
        return tuple(message for message, end in found if end > self._now())[:_MOST_SHOWN]

    def record(self, package: str, event: str, error: BaseException) -> None:
        """Record a logged exception.

        While an event repeats, its first message stays, because the node registers again after each change.
        """
        if shown := next((text for start, text in _OF_ASYNCIO.items() if event.startswith(start)), ""):
            event = shown
        elif not package.startswith(_BACKGROUND):
            return
        message, end = self._found.get(event, ("", 0.0))
        if end <= self._now():
            message = f"{event}: {describe(error)[: _MAX_TEXT + 1]}; see the daemon's log"
        self._found[event] = message, self._now() + SHOWN_SECONDS
