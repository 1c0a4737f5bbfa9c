"""Starts a container's monitor, conmon, and reads what it leaves behind.

conmon is the parent of the container's first process. It writes the output and the exit code to the task's folder, also
while no daemon runs.
"""

import asyncio
import fcntl
import json
import os
import re
import socket
from collections.abc import Collection, Sequence
from typing import NamedTuple

from core.model import Task
from core.settings.one_offs import is_one_off
from worker.executor.native import process
from worker.executor.native.container import NativeContainer
from worker.executor.native.folder import TaskFolder
from worker.executor.native.process import ProcessId
from worker.task_errors import TaskError

_CREATE_SECONDS = 240.0
_LOCK, _MONITOR_PID, _FIRST_PID, _EXIT = "monitor.lock", "monitor.pid", "first.pid", "exit"
_RUNC_LINE = re.compile(r'level=error msg=(".*")')
_CANNOT_EXECUTE = "unable to start container process: exec: "
"""runc's words, by which managers recognize a wrong command."""


class Created(NamedTuple):
    monitor: ProcessId
    process: ProcessId


class Exit(NamedTuple):
    code: int
    at: int


async def create(container: NativeContainer, log_options: Sequence[str], held: Collection[int]) -> Created:
    """Create the container's first process, which waits for the runtime's `start`. Raises TaskError and OSError.

    conmon keeps the descriptors `held` open until the container has ended.
    """
    folder = container.folder.path
    ours, theirs = socket.socketpair()
    with ours:
        with theirs, (folder / _LOCK).open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            code, errors = await process.run(
                _command(container, log_options),
                cwd=folder,
                variables={"_OCI_SYNCPIPE": str(theirs.fileno())},
                descriptors=(theirs.fileno(), lock.fileno(), *held),
            )
        if code:
            raise TaskError(f"conmon has failed: {errors or code}")
        pid = await _response(ours)
    return Created(ProcessId.of(int((folder / _MONITOR_PID).read_text())), ProcessId.of(pid))


def connect(folder: TaskFolder, client: socket.socket) -> None:
    """Connect a socket of type SOCK_SEQPACKET to the input and output of the first process. Raises OSError."""
    descriptor = os.open(folder.path, os.O_PATH)  # the socket's own path is too long
    try:
        client.connect(f"/proc/self/fd/{descriptor}/{folder.attach.name}")
    finally:
        os.close(descriptor)


def is_alive(folder: TaskFolder) -> bool:
    """Return whether a monitor runs in this folder, even one whose pid was never recorded."""
    try:
        with (folder.path / _LOCK).open() as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def read_exit(folder: TaskFolder) -> Exit | None:
    """Return None if the monitor has not recorded the container's end."""
    path = folder.path / _EXIT
    try:
        return Exit(int(path.read_text()), path.stat().st_mtime_ns)
    except OSError, ValueError:
        return None


def clear(folder: TaskFolder) -> None:
    """Remove the files of an earlier monitor that would mislead or hinder the next one."""
    for path in (folder.path / _EXIT, folder.attach, folder.control, folder.log, folder.path / "winsz"):
        path.unlink(missing_ok=True)


def runtime_error(output: str) -> str:
    """Return the message in the output of crun or runc, as one line."""
    if found := _RUNC_LINE.findall(output):
        output = found[-1][1:-1].replace('\\"', '"')
    text = " ".join(output.split()).removeprefix("runc create failed: ")
    is_about_command = text.startswith(("executable file", "open executable", "the path `"))
    return _CANNOT_EXECUTE + text if is_about_command else text


def exit_code_of(error: str) -> int:
    """Return the exit code that Docker gives a container that fails to start with this error."""
    if _CANNOT_EXECUTE not in error:
        return 128
    return 127 if "not found" in error or "no such file" in error.lower() else 126


def _command(container: NativeContainer, log_options: Sequence[str]) -> list[str]:
    folder = container.folder.path
    runtime = container.runtime
    runtime_options = [f"--runtime-arg={option}" for option in runtime.options]
    return [
        "conmon",
        "--api-version=1",
        f"--cid={container.id}",
        f"--cuuid={container.id}",
        f"--name={container.name}",
        f"--runtime={runtime.program}",
        *runtime_options,
        f"--bundle={folder}",
        f"--persist-dir={folder}",
        f"--container-pidfile={folder / _FIRST_PID}",
        f"--conmon-pidfile={folder / _MONITOR_PID}",
        "--full-attach",
        "--no-sync-log",
        *_input_options(container.task),
        *log_options,
    ]


def _input_options(task: Task) -> list[str]:
    """Return conmon's options for the terminal and standard input."""
    options = []
    if task.spec.container.tty:
        options.append("--terminal")
    if task.spec.container.open_stdin:
        options.append("--stdin")
        if not is_one_off(task):  # the command of `stack run` must see the end of its input
            options.append("--leave-stdin-open")
    return options


async def _response(channel: socket.socket) -> int:
    """Return the pid of the first process. Raises TaskError with the runtime's error."""
    channel.setblocking(False)
    line = b""
    try:
        async with asyncio.timeout(_CREATE_SECONDS):
            while not line.endswith(b"\n"):
                if not (data := await asyncio.get_running_loop().sock_recv(channel, 1 << 16)):
                    raise TaskError("conmon has ended before it created the container")
                line += data
    except TimeoutError:
        raise TaskError(f"the runtime has not created the container within {_CREATE_SECONDS:.0f}s") from None
    response = json.loads(line.decode(errors="replace"), strict=False)
    if response["data"] <= 0:
        raise TaskError(runtime_error(response.get("message", "")) or "the runtime has failed without a message")
    return int(response["data"])
