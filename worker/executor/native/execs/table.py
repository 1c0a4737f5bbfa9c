"""The commands of all containers. Each has a folder inside its container's, so a new daemon finds its result."""

import asyncio
import json
import os
import re
import shutil
import signal
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from core.docker.log_frames import STDERR
from core.model import Hook
from worker.executor.execs import ExecState, UnknownExec
from worker.executor.native.confinement.build import exec_process
from worker.executor.native.container import NativeContainer
from worker.executor.native.execs.session import EXIT, MONITOR, PID, PROCESS, Session
from worker.executor.native.health import LONGEST_OUTPUT
from worker.executor.native.process import ProcessId
from worker.executor.native.records import write_json
from worker.task_errors import TaskError

_FOLDER, _OPTIONS = "execs", "options.json"
_PREFIX = 32
"""A command's id begins with this many digits of its container's id."""
_KEPT_SECONDS = 600.0
"""How long a command that does not run is remembered."""


@dataclass(frozen=True, slots=True)
class Exec:
    """A command that was created. Its methods raise UnknownExec if it was removed."""

    container: NativeContainer
    folder: Path

    @property
    def id(self) -> str:
        return self.folder.name

    def process(self) -> dict[str, Any]:
        """Return the command's OCI process."""
        return dict(self._required(PROCESS))

    def options(self) -> dict[str, Any]:
        """Return what the caller of `create_exec` has stored."""
        return dict(self._required(_OPTIONS))

    def pid(self) -> int:
        """Return 0 before the start."""
        return int(self._read(PID) or 0)

    def state(self) -> ExecState:
        monitor = self._read(MONITOR)
        if monitor is not None and ProcessId.of(monitor[0]) == tuple(monitor) and self._read(EXIT) is None:
            return ExecState(True, None)
        code = self._read(EXIT)
        if code is None and (monitor is not None or not self.folder.exists()):
            raise _unknown(self.id)
        return ExecState(False, code)

    async def start(self, has_input: bool = False, size: Sequence[int] = ()) -> Session:
        """Start the command. `size` is the terminal's height and width. Raises TaskError."""
        if self.state() != (False, None):
            raise TaskError(f"the command {self.id} has already been started")
        _require_running(self.container)
        process = self.process()
        if process["terminal"] and size:
            write_json(self.folder / PROCESS, process | {"consoleSize": {"height": size[0], "width": size[1]}})
        session = Session(self.container, self.folder, process["terminal"], has_input)
        await session.start()
        return session

    def kill(self) -> None:
        """Kill the command's process group if the command runs, or the runtime if it has not started it yet."""
        with suppress(UnknownExec, ProcessLookupError):
            if not self.state().is_running:
                return
            if pid := self.pid():
                os.killpg(os.getpgid(pid), signal.SIGKILL)
            else:
                ProcessId(*self._required(MONITOR)).signal(signal.SIGKILL)  # the runtime ends with its parent

    def remove(self) -> None:
        shutil.rmtree(self.folder, ignore_errors=True)

    def _required(self, name: str) -> Any:
        if (found := self._read(name)) is None:
            raise _unknown(self.id)
        return found

    def _read(self, name: str) -> Any:
        try:
            return json.loads((self.folder / name).read_bytes())
        except FileNotFoundError, ValueError:
            return None


async def create_exec(
    container: NativeContainer, command: Hook, has_terminal: bool = False, options: Mapping[str, Any] | None = None
) -> Exec:
    """Prepare a command. Raises TaskError, for example if the container does not run."""
    _require_running(container)
    created = Exec(container, container.folder.path / _FOLDER / (container.id[:_PREFIX] + os.urandom(16).hex()))

    def write() -> None:
        process = exec_process(
            container.task,
            container.config(),
            command.command,
            user=command.user,
            env=command.env,
            folder=command.dir,
            tty=has_terminal,
            privileged=command.privileged,
        )
        created.folder.parent.mkdir(exist_ok=True)
        _remove_old(container)
        created.folder.mkdir()
        write_json(created.folder / PROCESS, process)
        if options is not None:
            write_json(created.folder / _OPTIONS, options)

    try:
        await asyncio.to_thread(write)
    except (OSError, KeyError) as error:
        _require_running(container)
        raise TaskError(f"cannot prepare the command: {error}") from error
    return created


async def check(container: NativeContainer, command: Sequence[str], seconds: float) -> tuple[int, bytes]:
    """Run a health check, and return its exit code and the beginning of its output. Raises TaskError.

    After `seconds`, kill it and raise TimeoutError. A cancellation kills it too.
    """
    created = await create_exec(container, Hook(tuple(command)))
    output, session = b"", None
    try:
        async with asyncio.timeout(seconds):
            session = await created.start()
            async with aclosing(session.output()) as chunks:
                async for _, data in chunks:
                    output = (output + data)[:LONGEST_OUTPUT]
        return created.state().exit_code or 0, output
    finally:
        created.kill()
        if session is not None:
            session.close()
        created.remove()


class NativeExecs:
    """Implements `worker.executor.execs.Execs`. `find` returns the container whose id begins with its argument."""

    def __init__(self, find: Callable[[str], NativeContainer | None]) -> None:
        self._find = find
        self._unread: set[asyncio.Task[None]] = set()

    def get(self, exec_id: str) -> Exec:
        """Raises UnknownExec."""
        container = self._find(exec_id[:_PREFIX]) if re.fullmatch("[0-9a-f]{64}", exec_id) else None
        if container is None or not (folder := container.folder.path / _FOLDER / exec_id).exists():
            raise _unknown(exec_id)
        return Exec(container, folder)

    def abandon(self, session: Session) -> None:
        """End the command's input, discard its output, and close the session at its end."""
        session.close_input()
        discarding = asyncio.create_task(_discard(session))
        self._unread.add(discarding)
        discarding.add_done_callback(self._unread.discard)

    async def close(self) -> None:
        for discarding in self._unread:
            discarding.cancel()
        await asyncio.gather(*self._unread, return_exceptions=True)

    async def create(self, container_id: str, command: Hook) -> str:
        if (container := self._find(container_id)) is None:
            raise TaskError(f"No such container: {container_id}")
        return (await create_exec(container, command)).id

    async def start(self, exec_id: str) -> AsyncGenerator[tuple[int, bytes]]:
        command = self.get(exec_id)
        try:
            session = await command.start()
        except TaskError as error:
            if command.state().exit_code is None:
                raise
            yield STDERR, str(error).encode()
            return
        try:
            async with aclosing(session.output()) as chunks:
                async for chunk in chunks:
                    yield chunk
        finally:
            self.abandon(session)

    async def state(self, exec_id: str) -> ExecState:
        return self.get(exec_id).state()


async def _discard(session: Session) -> None:
    try:
        async with aclosing(session.output()) as chunks:
            async for _ in chunks:
                pass
    finally:
        session.close()


def _require_running(container: NativeContainer) -> None:
    if not container.is_running:
        raise TaskError(f"Container {container.id} is not running")
    if container.is_paused:
        raise TaskError(f"Container {container.id} is paused, unpause the container before exec")


def _remove_old(container: NativeContainer) -> None:
    for folder in (container.folder.path / _FOLDER).iterdir():
        with suppress(FileNotFoundError):
            if time.time() - folder.stat().st_mtime > _KEPT_SECONDS:
                old = Exec(container, folder)
                with suppress(UnknownExec):
                    if old.state().is_running:
                        continue
                old.remove()


def _unknown(exec_id: str) -> UnknownExec:
    return UnknownExec(f"No such exec instance: {exec_id}")
