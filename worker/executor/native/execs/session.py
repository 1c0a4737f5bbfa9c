"""Starts a command in a container, and connects it to the daemon.

A conmon of its own waits for the command and writes its exit code, also while no daemon runs. The command's input and
output bypass conmon: it gets our pipes, or the runtime sends us its terminal.
"""

import asyncio
import fcntl
import os
import socket
import struct
import termios
from collections.abc import AsyncGenerator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import DEVNULL, Popen

from core.docker.log_frames import STDERR, STDOUT
from core.linux.priority import remove_protection
from worker.executor.native import process
from worker.executor.native.container import NativeContainer
from worker.executor.native.monitor import runtime_error
from worker.executor.native.process import ProcessId
from worker.executor.native.records import write_json
from worker.task_errors import TaskError

PROCESS, PID, MONITOR, EXIT = "process.json", "pid", "monitor.json", "exit"
"""The files in a command's folder. MONITOR exists before the command can start."""
CANNOT_RUN = 126
_CHUNK = 1 << 16
_LINGER_SECONDS = 2.0
"""How long output is awaited after a command's end, if its children keep the output open. Docker waits as long."""
_monitors: set[asyncio.Task[int]] = set()


class Session:
    """The daemon's side of one command. `close` ends the connection, but not the command."""

    def __init__(self, container: NativeContainer, folder: Path, has_terminal: bool, has_input: bool) -> None:
        self._container = container
        self._folder = folder
        self._has_terminal = has_terminal
        self._has_input = has_input
        self._input: int | None = None
        self._terminal: int | None = None
        self._outputs: dict[int, int] = {}
        """The stream of each descriptor that has not ended."""

    async def start(self) -> None:
        """Return when the command runs. Raises TaskError with the reason if it cannot run.

        If this call is cancelled, the session is closed, and the command may still start.
        """
        try:
            with ExitStack() as opened:
                console = opened.enter_context(self._listen(opened)) if self._has_terminal else None
                result = opened.enter_context(self._spawn(console))
                if not await asyncio.get_running_loop().sock_recv(result, _CHUNK):
                    await self.ended
                    text = b"".join(map(_read, self._outputs)).decode(errors="replace")
                    raise TaskError(runtime_error(text) or "the runtime has failed without a message")
                if console is not None:
                    self._receive_terminal(console)
        except (OSError, TaskError) as error:
            self.close()
            with suppress(OSError):
                (self._folder / EXIT).write_text(str(CANNOT_RUN))
            raise TaskError(f"OCI runtime exec failed: {error}") from error
        except asyncio.CancelledError:
            self.close()
            raise

    async def output(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Yield pairs of a stream and data, until the command and its output have ended."""
        clock, linger = asyncio.get_running_loop().time, _LINGER_SECONDS
        while self._outputs and linger > 0:
            # Only the wait for data counts, so a slow reader gets all that the command has written.
            has_ended, began = self.ended.done(), clock()
            ready = await self._readable(began + linger if has_ended else None)
            if has_ended:
                linger -= clock() - began
            for descriptor in ready:
                try:
                    data = os.read(descriptor, _CHUNK)
                except BlockingIOError:
                    continue
                except OSError:  # the end of a terminal
                    data = b""
                if data:
                    yield self._outputs[descriptor], data
                else:
                    self._close_output(descriptor)
        await asyncio.shield(self.ended)

    async def write(self, data: bytes) -> None:
        """Write to the command's input. Drop the data if the command does not read it any more."""
        loop, rest = asyncio.get_running_loop(), memoryview(data)
        while rest and (descriptor := self._input) is not None:
            try:
                rest = rest[os.write(descriptor, rest) :]
            except BlockingIOError:
                writable = asyncio.Event()
                loop.add_writer(descriptor, writable.set)
                try:
                    await writable.wait()
                finally:
                    loop.remove_writer(descriptor)
            except OSError:
                self.close_input()

    def close_input(self) -> None:
        """End the command's input. A terminal stays open. No `write` may be running."""
        if self._input is not None:
            os.close(self._input)
            self._input = None

    def resize(self, height: int, width: int) -> None:
        if self._terminal is not None:
            with suppress(OSError):  # the command has ended
                fcntl.ioctl(self._terminal, termios.TIOCSWINSZ, struct.pack("4H", height, width, 0, 0))

    def close(self) -> None:
        """Close all descriptors. No `write` and no `output` may be running."""
        self.close_input()
        for descriptor in list(self._outputs):
            self._close_output(descriptor)
        if self._terminal is not None:
            os.close(self._terminal)
            self._terminal = None

    def _close_output(self, descriptor: int) -> None:
        del self._outputs[descriptor]
        os.close(descriptor)

    async def _readable(self, deadline: float | None) -> Sequence[int]:
        """Return the outputs that have data or have ended. Return none at the command's end, or at the deadline."""
        loop, ready, changed = asyncio.get_running_loop(), set[int](), asyncio.Event()

        def wake(descriptor: object) -> None:
            if isinstance(descriptor, int):
                ready.add(descriptor)
            changed.set()

        for descriptor in self._outputs:
            loop.add_reader(descriptor, wake, descriptor)
        if deadline is None:
            self.ended.add_done_callback(wake)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(deadline):
                    await changed.wait()
        finally:
            self.ended.remove_done_callback(wake)
            for descriptor in self._outputs:
                loop.remove_reader(descriptor)
        return sorted(ready, key=self._outputs.__getitem__)

    def _listen(self, opened: ExitStack) -> socket.socket:
        """Return the socket to which the runtime sends the terminal. The folder's own path is too long for it."""
        folder = os.open(self._folder, os.O_PATH)
        opened.callback(os.close, folder)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        listener.bind(f"/proc/{os.getpid()}/fd/{folder}/console")
        listener.listen()
        return listener

    def _receive_terminal(self, listener: socket.socket) -> None:
        with listener.accept()[0] as connection:
            connection.setblocking(False)
            _, (self._terminal,), _, _ = socket.recv_fds(connection, _CHUNK, 1)
        os.set_inheritable(self._terminal, False)
        os.set_blocking(self._terminal, False)
        for descriptor in list(self._outputs):
            self._close_output(descriptor)
        self._outputs[os.dup(self._terminal)] = STDOUT
        self._input = os.dup(self._terminal) if self._has_input else None

    def _spawn(self, console: socket.socket | None) -> socket.socket:
        """Start conmon. Return a socket that gets a message if the command has started, and else ends."""
        with ExitStack() as opened:

            def pipe(is_input: bool) -> tuple[int, int]:
                ours, theirs = reversed(os.pipe()) if is_input else os.pipe()
                opened.callback(os.close, theirs)
                os.set_blocking(ours, False)
                return ours, theirs

            stdin, outputs = DEVNULL, []
            if self._has_input and console is None:
                self._input, stdin = pipe(is_input=True)
            for stream in (STDOUT, STDERR):
                ours, theirs = pipe(is_input=False)
                self._outputs[ours] = stream
                outputs.append(theirs)
            release, waiting = map(opened.enter_context, socket.socketpair())
            result, reporting = socket.socketpair()
            opened.enter_context(reporting)
            variables = {"_OCI_STARTPIPE": str(waiting.fileno()), "_OCI_SYNCPIPE": str(reporting.fileno())}
            monitor = Popen(
                self._command(console),
                stdin=stdin,
                stdout=outputs[0],
                stderr=outputs[1],
                cwd=self._folder,
                env=process.environment() | variables,
                pass_fds=(waiting.fileno(), reporting.fileno()),
            )
            self.ended = asyncio.create_task(process.exit_code(monitor))
            _monitors.add(self.ended)
            self.ended.add_done_callback(_monitors.discard)
            remove_protection(monitor.pid)
            try:
                write_json(self._folder / MONITOR, ProcessId.of(monitor.pid))
                release.send(b"\0")
            except OSError:
                monitor.kill()
                result.close()
                raise
        result.setblocking(False)
        return result

    def _command(self, console: socket.socket | None) -> list[str]:
        runtime = self._container.runtime
        return [
            "conmon",
            "--api-version=1",
            "--sync",
            "--exec",
            f"--cid={self._container.id}",
            f"--cuuid={self._container.id}",
            f"--runtime={runtime.program}",
            *(f"--runtime-arg={option}" for option in runtime.options),
            *(
                []
                if console is None
                else ["--runtime-opt=--tty", f"--runtime-opt=--console-socket={console.getsockname()}"]
            ),
            f"--exec-process-spec={self._folder / PROCESS}",
            f"--container-pidfile={self._folder / PID}",
            f"--persist-dir={self._folder}",
            "--log-path=passthrough",
        ]


def _read(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, _CHUNK)
    except BlockingIOError:
        return b""
