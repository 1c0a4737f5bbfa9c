"""Checks whether the engine runs. The check does not connect to the engine's socket.

systemd can listen on the socket of a stopped engine, and start the engine at the first connection. Without this check,
pyswarm would reconnect, and so start an engine that a user has stopped.
"""

import asyncio
import os
import time
from pathlib import Path

from worker.engine.client import socket_path

_LISTENING = 0x10000
"""The flag of a listening socket in /proc/net/unix."""
_ACTIVATOR = "systemd"
_SCAN_PERIOD = 30.0
"""Seconds after which all processes are checked again."""


class EngineSocket:
    """The socket of the engine at `url`."""

    def __init__(self, url: str) -> None:
        self._path = socket_path(url)
        self._server: tuple[str, str] | None = None
        """The link `/proc/PID/fd/NUMBER` of the process that serves the socket, and the link's target."""
        self._others: set[str] = set()
        """Ids of processes that did not have the socket open, and are skipped."""
        self._scanned = 0.0
        self._scanning = asyncio.Lock()

    async def is_served(self) -> bool:
        """Return False only if a connection would make systemd start the engine."""
        if self._path is None or self._still_served():
            return True
        async with self._scanning:
            return self._still_served() or await asyncio.to_thread(self._scan, self._path)

    def _still_served(self) -> bool:
        return self._server is not None and _target(self._server[0]) == self._server[1]

    def _scan(self, path: str) -> bool:
        if self._server is not None:
            self._server = None
            self._others.clear()
        sockets = _listening(path)
        is_activated = False
        for process in self._processes() if sockets else ():
            server = next(((link, target) for link, target in _files(process) if target in sockets), None)
            if server is None:
                self._others.add(process)
            elif _name(process) == _ACTIVATOR:
                is_activated = True
            else:
                self._server = server
                return True
        return not is_activated

    def _processes(self) -> list[str]:
        found = {name for name in os.listdir("/proc") if name.isdigit()}
        if time.monotonic() - self._scanned > _SCAN_PERIOD:
            self._scanned = time.monotonic()
            self._others.clear()
        self._others &= found
        return sorted(found - self._others, key=int)


def _listening(path: str) -> set[str]:
    """Return the listening sockets at `path`, in the form `socket:[INODE]`."""
    real_path = os.path.realpath(path)
    found = set()
    for line in Path("/proc/net/unix").read_text(errors="replace").splitlines()[1:]:
        _, _, _, flags, _, _, inode, *bound = line.split(maxsplit=7)
        if bound and int(flags, 16) & _LISTENING and os.path.realpath(bound[0]) == real_path:
            found.add(f"socket:[{inode}]")
    return found


def _files(process: str) -> list[tuple[str, str]]:
    """Return the links to the process's open files, with their targets.

    Return none if the process has ended or may not be read.
    """
    folder = f"/proc/{process}/fd"
    try:
        return [(f"{folder}/{name}", _target(f"{folder}/{name}")) for name in os.listdir(folder)]
    except OSError:
        return []


def _target(link: str) -> str:
    try:
        return os.readlink(link)
    except OSError:
        return ""


def _name(process: str) -> str:
    try:
        return Path(f"/proc/{process}/comm").read_text().strip()
    except OSError:
        return ""
