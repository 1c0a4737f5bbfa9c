"""Runs short programs and waits for processes, without threads and without polling.

See worker/programs.py for why this does not use asyncio's subprocesses.
"""

import asyncio
import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, Popen
from typing import NamedTuple

from core.linux import pidfds
from core.memory_files import create_memory_file

_START_TIME_FIELD = 19
"""The position of the start time in /proc/PID/stat, after the program's name."""


class ProcessId(NamedTuple):
    """Identifies a process even after its pid was reused."""

    pid: int
    start_time: int
    """In clock ticks since the boot."""

    @classmethod
    def of(cls, pid: int) -> ProcessId:
        """Return the id of the process `pid`. If it does not exist, the result matches no process."""
        try:
            return cls(pid, int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[_START_TIME_FIELD]))
        except FileNotFoundError, ProcessLookupError:
            return cls(pid, -1)

    def open(self) -> int | None:
        """Return a pidfd, or None if the process does not exist any more."""
        try:
            pidfd = pidfds.open_process(self.pid)
        except OSError:
            if self._exists():
                raise
            return None
        if self._exists():
            return pidfd
        os.close(pidfd)
        return None

    def signal(self, number: int) -> None:
        """Send a signal if the process still exists."""
        if (pidfd := self.open()) is not None:
            try:
                with suppress(ProcessLookupError):
                    pidfds.send_signal(pidfd, number)
            finally:
                os.close(pidfd)

    async def wait(self) -> None:
        """Wait until the process has ended."""
        if (pidfd := self.open()) is not None:
            await _ended(pidfd)

    def _exists(self) -> bool:
        return self.start_time >= 0 and self == self.of(self.pid)


def environment() -> dict[str, str]:
    """Return the variables for conmon and the runtime. They would act on others, such as NOTIFY_SOCKET."""
    return {"PATH": os.environ.get("PATH", os.defpath)}


async def exit_code(child: Popen[bytes]) -> int:
    """Wait until the child has ended, and return its exit code. Cancelling the call leaves the child running."""
    if child.returncode is None:
        await _ended(pidfds.open_process(child.pid))
    return child.wait()


async def run(
    command: Sequence[str],
    cwd: Path = Path("/"),
    variables: Mapping[str, str] | None = None,
    descriptors: Collection[int] = (),
) -> tuple[int, str]:
    """Return the command's exit code and its standard error. Cancelling the call kills it. Raises OSError.

    The command inherits `descriptors`, and gets `variables` beside those of `environment`.
    """
    with open(create_memory_file("errors"), "rb") as errors:  # noqa: ASYNC230 - it is in memory
        child = Popen(  # noqa: ASYNC220 - it does not wait
            command,
            stdin=DEVNULL,
            stdout=DEVNULL,
            stderr=errors,
            cwd=cwd,
            env=environment() | dict(variables or {}),
            pass_fds=descriptors,
            start_new_session=True,
        )
        try:
            code = await exit_code(child)
        except BaseException:
            child.kill()
            await exit_code(child)
            raise
        errors.seek(0)
        return code, errors.read().decode(errors="replace").strip()


async def _ended(pidfd: int) -> None:
    """Wait until the process has ended. Close `pidfd` in any case."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    try:
        loop.add_reader(pidfd, ended.set)
        await ended.wait()
    finally:
        loop.remove_reader(pidfd)
        os.close(pidfd)
