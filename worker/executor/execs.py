"""Commands that pyswarm itself runs in containers: hooks, and the commands before backups.

They have no terminal and no input. Users' commands reach a backend through its `url`.
"""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import NamedTuple, Protocol

from core.docker.log_frames import STDERR
from core.model import Hook
from worker.task_errors import TaskError

_POLL_SECONDS = 0.2
_LONGEST_OUTPUT = 300


class UnknownExec(TaskError):
    """The backend has forgotten the command, so its result is lost."""


class ExecState(NamedTuple):
    is_running: bool
    exit_code: int | None
    """None before the start. 126 or 127 if the command cannot be run, and 128 + N after the signal N."""


class Execs(Protocol):
    """Each call may raise TemporaryError and TaskError, for example if the container does not run."""

    async def create(self, container_id: str, command: Hook) -> str:
        """Prepare the command, and return an id for the other calls."""
        ...

    def start(self, exec_id: str) -> AsyncGenerator[tuple[int, bytes]]:
        """Start the command, and yield its output until its end, as pairs of a stream (see `log_frames`) and data.

        A command starts at most once, also across restarts of the daemon. It continues if the caller stops reading.
        """
        ...

    async def state(self, exec_id: str) -> ExecState:
        """Raises UnknownExec, for example after a restart of the daemon."""
        ...


async def execute(execs: Execs, container_id: str, command: Sequence[str]) -> tuple[int, str]:
    """Run the command in the container. Return its exit code and the end of its standard error."""
    exec_id, output = await execs.create(container_id, Hook(tuple(command))), b""
    async with aclosing(execs.start(exec_id)) as pieces:
        async for stream, data in pieces:
            if stream == STDERR:
                output = (output + data)[-_LONGEST_OUTPUT:]
    while True:
        state = await execs.state(exec_id)
        if state.exit_code is not None and not state.is_running:
            return state.exit_code, " ".join(output.decode(errors="replace").split())
        await asyncio.sleep(_POLL_SECONDS)
