"""Starts and ends relay processes, which keep running when the daemon ends."""

import asyncio
import os
import shutil
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from core.errors import Unavailable
from core.logs import logger
from ingress.control import READY, Settings

START_LIMIT = 10.0
"""Seconds after which the start of a relay counts as failed."""
_SYSTEMD = Path("/run/systemd/system")
"""This folder exists only if systemd is the host's init system."""

log = logger("ingress")


async def spawn(
    control: Path, settings: Settings, sockets: Sequence[socket.socket] = (), timeout_factor: int = 1
) -> int:
    """Start a relay. Return its process ID when it accepts calls. Raises Unavailable.

    The relay inherits the listening `sockets`, and closes those whose ports are no longer published.
    `timeout_factor` multiplies START_LIMIT.

    The relay keeps running when the daemon ends. systemd would report the relay as a left-over process of the daemon's
    unit, so the relay gets its own systemd scope.
    """
    files = [sock.fileno() for sock in sockets]
    command = _command(control, settings, files)
    limit = timeout_factor * START_LIMIT
    if scope := _scope_command():
        try:
            return await _start([*scope, *command], files, limit)
        except Unavailable as error:
            log.warning("cannot start the relay in its own systemd scope", reason=error.message)
    return await _start(command, files, limit)


def _scope_command() -> list[str]:
    """Return a command prefix that creates a systemd scope; empty if no scope can be created."""
    systemd_run = shutil.which("systemd-run")
    if systemd_run is None or os.geteuid() != 0 or not _SYSTEMD.is_dir():
        return []
    return [systemd_run, "--scope", "--quiet", "--collect", "--description=pyswarm relay", "--"]


async def _start(command: list[str], files: Sequence[int], limit: float) -> int:
    """Start a relay that inherits the open `files`. It must accept calls within `limit` seconds.

    posix_spawn is used for two reasons. A forked process could wait forever for one of gRPC's locks. A subprocess of
    asyncio would be killed when the daemon ends.
    """
    read_end, write_end = os.pipe()
    try:
        pid = os.posix_spawn(  # noqa: ASYNC221 - posix_spawn does not wait for the process
            command[0],
            command,
            os.environ,
            file_actions=[
                (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                (os.POSIX_SPAWN_DUP2, write_end, 1),
                (os.POSIX_SPAWN_DUP2, write_end, 2),
                # The relay inherits these files. The daemon's other child processes do not.
                *((os.POSIX_SPAWN_DUP2, file, file) for file in files),
            ],
            setsid=True,
        )
    except OSError as error:
        os.close(read_end)
        raise Unavailable(f"the relay cannot be started: {error}") from error
    finally:
        os.close(write_end)
    output = await _read_all(read_end, limit)
    if output != READY:
        await end(pid, signal.SIGKILL, within=START_LIMIT)
        raise Unavailable(f"the relay does not start: {output.strip() or 'it ended without a message'}")
    return pid


async def end(pid: int, number: int, within: float) -> bool:
    """Send the signal `number` to the process, and return whether it ends within `within` seconds."""
    try:
        process = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        signal.pidfd_send_signal(process, number)
        return await _readable(process, within)
    except ProcessLookupError:
        return True
    finally:
        os.close(process)
        with suppress(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)  # noqa: ASYNC222 - WNOHANG does not wait, only reaps an ended child


async def gone(pid: int, within: float) -> bool:
    """Return whether the process ends within `within` seconds."""
    return await end(pid, 0, within)


def _command(control: Path, settings: Settings, files: Sequence[int]) -> list[str]:
    # -P: do not import modules from the daemon's working directory.
    command = [sys.executable, "-P", "-m", "ingress.relay", "--control", str(control.absolute())]
    for name, value in settings._asdict().items():
        command += [f"--{name.replace('_', '-')}", str(value)]
    return [*command, "--sockets", *map(str, files)]


async def _read_all(file: int, limit: float) -> str:
    """Return all data from the pipe, or an error message after `limit` seconds."""
    reader = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, os.fdopen(file, "rb"))
    try:
        async with asyncio.timeout(limit):
            return (await reader.read()).decode(errors="replace")
    except TimeoutError:
        return f"no answer within {limit:.0f} s. On a slow host, start the daemon with a higher --timeout-factor"
    finally:
        transport.close()


async def _readable(file: int, within: float) -> bool:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(file, readable.set)
    try:
        async with asyncio.timeout(within):
            return await readable.wait()
    except TimeoutError:
        return False
    finally:
        loop.remove_reader(file)
