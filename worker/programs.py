"""Runs programs from the event loop.

asyncio's subprocesses are not used, because uvloop forks, and a forked process could wait forever for one of gRPC's
locks. `Popen` uses vfork.
"""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from pathlib import Path
from subprocess import PIPE, Popen

from core.linux.priority import remove_protection
from core.transport.pipes import reading

DIES_WITH_DAEMON = ("setpriv", "--pdeathsig", "KILL")
"""Put this before a command that must not outlive the daemon."""
_POLL_SECONDS = 0.02


class Program:
    def __init__(self, process: Popen[bytes], stdout: asyncio.StreamReader, stderr: asyncio.StreamReader) -> None:
        self.stdout = stdout
        self.stderr = stderr
        self._process = process

    async def wait(self) -> int:
        """Return the exit code. Read the output to its end first, because this call polls."""
        while (code := self._process.poll()) is None:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_SECONDS)
        return code

    def needs_cpu(self) -> bool:
        """Return whether a thread of the program is running, or waits for a CPU."""
        if self._process.poll() is not None:
            return False
        try:
            threads = [path.read_bytes() for path in Path(f"/proc/{self._process.pid}/task").glob("*/stat")]
        except OSError:  # a thread has just ended
            return True
        return any(thread.rpartition(b")")[2].startswith(b" R") for thread in threads)

    def signal(self, number: int) -> None:
        """Send the signal to the program and its children, unless the program has ended."""
        if self._process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)


@asynccontextmanager
async def started(
    command: Sequence[str | Path],
    grace: float,
    cwd: Path = Path("/"),
    environment: Mapping[str, str] | None = None,
    stdin: int = PIPE,
    is_protected: bool = False,
    pass_fds: Sequence[int] = (),
) -> AsyncIterator[Program]:
    """Run the program during the block, in a session without a terminal. Raises OSError.

    Without `stdin`, its input stays open and empty. If it still runs after the block, it gets SIGINT, and SIGKILL after
    `grace` seconds. It keeps the daemon's CPU priority and OOM score only with `is_protected`.
    """
    process = Popen(  # noqa: ASYNC220 - it does not wait
        command,
        stdin=stdin,
        stdout=PIPE,
        stderr=PIPE,
        cwd=cwd,
        env=environment,
        start_new_session=True,
        pass_fds=pass_fds,
    )
    if not is_protected:
        remove_protection(process.pid)
    assert process.stdout and process.stderr  # noqa: PT018
    with process.stdin or nullcontext(), reading(process.stdout) as stdout, reading(process.stderr) as stderr:
        program = Program(process, stdout, stderr)
        try:
            yield program
        finally:
            program.signal(signal.SIGINT)
            with suppress(TimeoutError):
                async with asyncio.timeout(grace):
                    await program.wait()
            program.signal(signal.SIGKILL)
            await program.wait()


async def run(*command: str | Path) -> tuple[str, str]:
    """Return the command's output, and its first error line if it fails. Cancelling the call ends the command."""
    try:
        async with started((*DIES_WITH_DAEMON, *command), grace=0) as program:
            output, errors = await asyncio.gather(program.stdout.read(), program.stderr.read())
            code = await program.wait()
    except OSError as error:
        return "", str(error)
    reason = errors.decode(errors="replace").partition("\n")[0] or f"exit code {code}"
    return output.decode(errors="replace"), reason if code else ""
