"""Starts and ends processes that keep running when the daemon ends, such as the relay."""

import asyncio
import os
import shutil
import signal
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from core.errors import Unavailable
from core.linux import pidfds
from core.linux.priority import protect_from_oom_killer
from core.linux.systemd import reserve_for_relay
from core.logs import logger
from core.programs import NEW_SESSION, module_command
from core.transport.pipes import reading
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
    """
    files = [sock.fileno() for sock in sockets]
    return await start("relay", _command(control, settings, files), files, READY, timeout_factor * START_LIMIT)


async def protect(relay_pid: int) -> None:
    """Let the relay outlive a task that takes all memory or CPU."""
    protect_from_oom_killer(relay_pid)
    await asyncio.to_thread(reserve_for_relay, relay_pid)


async def start(name: str, command: list[str], files: Sequence[int], ready: str, limit: float) -> int:
    """Start a process that inherits the open `files`, and return its ID. Raises Unavailable.

    Within `limit` seconds, the process must print `ready` and close its output. `name` names it in messages.

    The process keeps running when the daemon ends. systemd would report it as a left-over process of the daemon's
    unit, so it gets its own systemd scope.
    """
    if scope := _scope_command(name):
        try:
            return await _start(name, [*scope, *command], files, ready, limit)
        except Unavailable as error:
            log.warning(f"cannot start the {name} in its own systemd scope", reason=error.message)
    return await _start(name, command, files, ready, limit)


def _scope_command(name: str) -> list[str]:
    """Return a command prefix that creates a systemd scope; empty if no scope can be created."""
    systemd_run = shutil.which("systemd-run")
    if systemd_run is None or os.geteuid() != 0 or not _SYSTEMD.is_dir():
        return []
    order = "--property=Before=pyswarm.service"  # at a shutdown, the daemon stops first, and restarts nothing
    return [systemd_run, "--scope", "--quiet", "--collect", f"--description=pyswarm {name}", order, "--"]


async def _start(name: str, command: list[str], files: Sequence[int], ready: str, limit: float) -> int:
    """Run `command` as `start` describes.

    posix_spawn is used for two reasons. A forked process could wait forever for one of gRPC's locks. A subprocess of
    asyncio would be killed when the daemon ends.
    """
    read_end, write_end = os.pipe()
    try:
        pid = os.posix_spawnp(  # noqa: ASYNC221 - posix_spawn does not wait for the process
            NEW_SESSION,
            [NEW_SESSION, *command],
            os.environ,
            file_actions=[
                (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                (os.POSIX_SPAWN_DUP2, write_end, 1),
                (os.POSIX_SPAWN_DUP2, write_end, 2),
                # The process inherits these files. The daemon's other child processes do not.
                *((os.POSIX_SPAWN_DUP2, file, file) for file in files),
            ],
        )
    except OSError as error:
        os.close(read_end)
        raise Unavailable(f"the {name} cannot be started: {error}") from error
    finally:
        os.close(write_end)
    output = await _read_all(read_end, limit)
    if output != ready:
        await end(pid, signal.SIGKILL, within=START_LIMIT)
        raise Unavailable(f"the {name} does not start: {output.strip() or 'it ended without a message'}")
    return pid


async def end(pid: int, number: int, within: float) -> bool:
    """Send the signal `number` to the process, and return whether it ends within `within` seconds."""
    try:
        process = pidfds.open_process(pid)
    except ProcessLookupError:
        return True
    try:
        pidfds.send_signal(process, number)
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
    command = [*module_command("ingress.relay"), "--control", str(control.absolute())]
    for name, value in settings._asdict().items():
        command += [f"--{name.replace('_', '-')}", str(value)]
    return [*command, "--sockets", *map(str, files)]


async def _read_all(file: int, limit: float) -> str:
    """Return all data from the pipe, or an error message after `limit` seconds."""
    try:
        with reading(os.fdopen(file, "rb")) as reader:
            async with asyncio.timeout(limit):
                return (await reader.read()).decode(errors="replace")
    except TimeoutError:
        return f"no answer within {limit:.0f} s. On a slow host, start the daemon with a higher --timeout-factor"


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
