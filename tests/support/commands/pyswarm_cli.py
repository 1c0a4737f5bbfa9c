"""Runs the pyswarm command as a process."""

import asyncio
import fcntl
import json
import os
import pty
import socket
import struct
import subprocess
import sys
import termios
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile, mkdtemp

from tests.support.commands.docker_cli import Result
from tests.support.waiting import eventually

COMMAND = (sys.executable, "-m", "pyswarm")


@cache
def _command_server() -> str:
    """Start a server that runs commands in forks, to save time. Return the path of the server's socket."""
    path = f"{mkdtemp(prefix='pyswarm-commands-')}/socket"
    environment = {"PATH": os.environ["PATH"]}
    server = subprocess.Popen(
        [sys.executable, "-m", "tests.support.processes.command_server", path],
        cwd=Path(__file__).parents[3],
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
    )
    assert server.stdout is not None
    assert server.stdout.read(1), "the command server did not start"
    return path


async def _run_in_fork(arguments: Sequence[str], environment: Mapping[str, str], streams: Sequence[int]) -> int:
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(_command_server())
    request = json.dumps([os.getcwd(), environment, arguments]).encode()
    socket.send_fds(connection, [request], streams)
    reader, writer = await asyncio.open_unix_connection(sock=connection)
    try:
        (code,) = await reader.readexactly(1)
    finally:
        writer.close()
    return code


class PyswarmCli:
    def __init__(self, path: Path) -> None:
        self.host = f"unix://{path}"
        self._environment = {"PATH": os.environ["PATH"], "PYSWARM_HOST": self.host, "HOME": str(path.parent)}

    async def run(self, *arguments: str, stdin: str = "", environment: Mapping[str, str] | None = None) -> Result:
        """Run the command in a fork of the command server.

        With `environment`, start a new Python instead, because some variables have no effect in a fork.
        """
        with TemporaryFile() as given, TemporaryFile() as out, TemporaryFile() as err:
            given.write(stdin.encode())
            given.seek(0)
            if environment is None:
                streams = [given.fileno(), out.fileno(), err.fileno()]
                code = await _run_in_fork(arguments, self._environment, streams)
            else:
                process = await asyncio.create_subprocess_exec(
                    *COMMAND, *arguments, stdin=given, stdout=out, stderr=err, env={**self._environment, **environment}
                )
                code = await process.wait()
            out.seek(0)
            err.seek(0)
            return Result(code, out.read().decode(), err.read().decode())

    async def __call__(self, *arguments: str, stdin: str = "") -> Result:
        """Fail the test if the command fails."""
        result = await self.run(*arguments, stdin=stdin)
        assert result.exit == 0, f"pyswarm {' '.join(arguments)}: {result.stderr or result.stdout}"
        return result

    @asynccontextmanager
    async def on_a_terminal(self, *arguments: str, columns: int = 100) -> AsyncIterator[Terminal]:
        async with on_a_terminal([*COMMAND, *arguments], self._environment, columns) as terminal:
            yield terminal


@asynccontextmanager
async def on_a_terminal(
    command: Sequence[str], environment: Mapping[str, str], columns: int = 100
) -> AsyncIterator[Terminal]:
    """Run `command` on a terminal until the end of the block, then kill the command."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    # A `preexec_fn` can crash in a process that has used gRPC, so use `setsid`.
    process = await asyncio.create_subprocess_exec(
        "setsid", "--ctty", *command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment
    )
    os.close(theirs)
    terminal = Terminal(ours, process)
    try:
        yield terminal
    finally:
        await terminal.close()


class Terminal:
    def __init__(self, descriptor: int, process: asyncio.subprocess.Process) -> None:
        self._descriptor = descriptor
        self._process = process
        self._data = bytearray()
        self._all_read = asyncio.Event()
        os.set_blocking(descriptor, False)
        asyncio.get_running_loop().add_reader(descriptor, self._read)

    @property
    def text(self) -> str:
        """All output so far, including control characters."""
        return self._data.decode(errors="replace").replace("\r\n", "\n")

    async def shows(self, text: str) -> None:
        await eventually(f"{text!r} on the terminal", lambda: text in self.text)

    def resize(self, rows: int, columns: int) -> None:
        fcntl.ioctl(self._descriptor, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def press(self, keys: bytes) -> None:
        os.write(self._descriptor, keys)

    async def ended(self) -> int:
        """Return the exit code when all output has been read."""
        await self._all_read.wait()
        return await self._process.wait()

    async def close(self) -> None:
        if self._process.returncode is None:
            self._process.kill()
            await self._process.wait()
        asyncio.get_running_loop().remove_reader(self._descriptor)
        os.close(self._descriptor)

    def _read(self) -> None:
        try:
            data = os.read(self._descriptor, 65536)
        except OSError:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            self._all_read.set()
            return
        self._data += data
