"""Runs a module in a child process that ends with the daemon.

The child has its own mount, network and PID namespaces. So its only network connection is the one that it inherits, and
when it ends, the kernel kills all processes that it has started. It ends when its standard input is closed.
"""

import asyncio
import os
import socket
import traceback
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import IO, NoReturn

import uvloop

from core.errors import Internal, PyswarmError, Unavailable
from core.linux.priority import THIS_PROCESS, remove_protection
from core.memory_files import create_memory_file
from core.programs import NEW_SESSION, module_command
from worker.bulk.messages import Message, failure, pack, unpack

CONNECTION = 3
"""The file descriptor of the child's connection."""
_UNSHARE = ("unshare", "--mount", "--propagation=slave", "--net", "--pid", "--kill-child")
_LONGEST_LINE = 1024 * 1024

Call = Callable[[Message], Awaitable[Message | None]]
Calls = Mapping[str, Call]
"""The functions that a child may call, by name. A PyswarmError that they raise is raised in the child."""


async def run(module: str, request: Message, calls: Calls, connection: socket.socket | None = None) -> None:
    """Run `module`, which must call `main`. The request may contain secrets. Raises the child's PyswarmError.

    When this function returns or is cancelled, all processes of the child have ended.
    """
    ours, theirs = socket.socketpair()
    with ours, open(create_memory_file("output"), "rb") as output:  # noqa: ASYNC230 - the file is in memory
        with theirs:
            pid = _spawn(module, theirs, output, connection)
        try:
            is_done = await _respond(ours.dup(), request, calls)
        finally:
            ours.shutdown(socket.SHUT_RDWR)
            await asyncio.to_thread(os.waitpid, pid, 0)
        if not is_done:
            output.seek(0)
            reason = output.read().decode(errors="replace").strip().rpartition("\n")[2] or "it was killed"
            raise Unavailable(f"the process that copies the data has ended early: {reason}")


def _spawn(module: str, control: socket.socket, output: IO[bytes], connection: socket.socket | None) -> int:
    """Start the child with posix_spawn, because a forked process could wait forever for one of gRPC's locks."""
    files = (control.fileno(), output.fileno(), output.fileno(), (connection or control).fileno())
    actions = [(os.POSIX_SPAWN_DUP2, file, number) for number, file in enumerate(files)]
    command = [NEW_SESSION, *_UNSHARE, *module_command(module)]
    try:
        return os.posix_spawnp(command[0], command, os.environ, file_actions=actions)
    except OSError as error:
        raise Unavailable(f"cannot run {NEW_SESSION}, from the package util-linux: {error.strerror}") from None


async def _respond(control: socket.socket, request: Message, calls: Calls) -> bool:
    """Send the request, and answer the child's calls. Return False if the child ends without a result."""
    reader, writer = await asyncio.open_unix_connection(sock=control, limit=_LONGEST_LINE)
    try:
        writer.write(pack(request))
        while line := await _read_line(reader):
            message = unpack(line)
            if "call" not in message:
                return True
            try:
                writer.write(pack(await calls[message["call"]](message) or {}))
            except PyswarmError as error:
                writer.write(pack(failure(error)))
        return False
    finally:
        writer.close()


async def _read_line(reader: asyncio.StreamReader) -> bytes:
    """Return the next line; nothing if the other process has ended."""
    with suppress(ConnectionError, asyncio.IncompleteReadError):
        return await reader.readuntil()
    return b""


class Daemon:
    """A child's connection to its daemon."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._lines: asyncio.Queue[bytes] = asyncio.Queue()
        self.ended = asyncio.create_task(self._read(reader))

    async def call(self, name: str, **arguments: object) -> Message:
        """Call one of the daemon's `calls`. Calls must not overlap."""
        self.send({"call": name, **arguments})
        return await self.receive()

    def send(self, message: Message) -> None:
        self._writer.write(pack(message))

    async def receive(self) -> Message:
        return unpack(await self._lines.get())

    async def _read(self, reader: asyncio.StreamReader) -> NoReturn:
        while line := await _read_line(reader):
            self._lines.put_nowait(line)
        os._exit(0)  # a normal exit would wait for threads


def main(work: Callable[[Message, Daemon], Awaitable[None]]) -> None:
    """Run `work` with the daemon's request, in the child."""
    os.closerange(CONNECTION + 1, os.sysconf("SC_OPEN_MAX"))
    # With the daemon's high priority, a copy would slow down the containers and delay the daemon's heartbeats.
    remove_protection(THIS_PROCESS)
    for file in (0, CONNECTION):
        os.set_inheritable(file, False)
    uvloop.run(_work(work))


async def _work(work: Callable[[Message, Daemon], Awaitable[None]]) -> None:
    daemon = Daemon(*await asyncio.open_unix_connection(sock=socket.socket(fileno=os.dup(0)), limit=_LONGEST_LINE))
    try:
        await work(await daemon.receive(), daemon)
        daemon.send({})
    except PyswarmError as error:
        daemon.send(failure(error))
    except Exception as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        daemon.send(failure(Internal(f"internal error in {place.name}, line {place.lineno}: {error!r}")))
    await daemon.ended
