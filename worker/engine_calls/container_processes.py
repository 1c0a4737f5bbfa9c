"""Finds the processes and programs of a running container, and sends signals to a command's processes."""

import os
import signal
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from core.linux.inside_root import opened_inside

_MOST_SEARCHES = 5
"""A command may start processes while its others are being stopped."""


class Session(NamedTuple):
    """The processes of a command. Each command gets a new session, but with crun it is not the session's leader."""

    id: int
    container_id: str

    def members(self) -> list[int]:
        found = (process for process in psutil.pids() if _session_id(process) == self.id)
        return [process for process in found if is_in_container(process, self.container_id)]

    def send(self, number: signal.Signals) -> None:
        _send(self.members(), number)

    def kill(self) -> None:
        """Kill the members and their descendants, which `su` puts into another session.

        All are stopped first. Otherwise, `psql` in `gunzip | psql` could see the end of its input, and commit.
        """
        stopped: set[int] = set()
        for _ in range(_MOST_SEARCHES):
            new = _with_descendants(self.members()) - stopped
            if not new:
                break
            _send(new, signal.SIGSTOP)
            stopped |= new
        _send(stopped, signal.SIGKILL)


def session_of(process: int, container_id: str) -> Session | None:
    """Return None if the process does not run in the container."""
    session_id = _session_id(process)
    if session_id and is_in_container(process, container_id):
        return Session(session_id, container_id)
    return None


def _session_id(process: int) -> int:
    try:
        return os.getsid(process)
    except ProcessLookupError:
        return 0


def _with_descendants(processes: Iterable[int]) -> set[int]:
    parents = {process.pid: process.info["ppid"] for process in psutil.process_iter(["ppid"])}
    found = set(processes)
    while children := {child for child, parent in parents.items() if parent in found} - found:
        found |= children
    return found


def _send(processes: Iterable[int], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, number)


def is_alive(process: int) -> bool:
    with suppress(psutil.NoSuchProcess):
        return psutil.Process(process).status() != psutil.STATUS_ZOMBIE
    return False


def is_in_container(process: int, container_id: str) -> bool:
    """Return whether the process runs in the container.

    Return False if the process has ended, or if its id is from another PID namespace, such as the engine's.
    """
    with suppress(OSError):
        return container_id in Path(f"/proc/{process}/cgroup").read_text()
    return False


def has_programs(process: int, paths: Iterable[str]) -> bool:
    """Return whether the container of `process` has programs at all `paths`. Links are followed only inside it.

    Return False if this is unknown, as on Linux before 5.6.
    """
    try:
        return all(_is_program(Path(f"/proc/{process}/root"), path) for path in paths)
    except OSError:
        return False


def _is_program(root: Path, path: str) -> bool:
    with opened_inside(root, path) as file:
        mode = os.fstat(file).st_mode
    return stat.S_ISREG(mode) and bool(mode & 0o111)
