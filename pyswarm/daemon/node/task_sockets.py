"""Listening sockets that outlive the daemon, for tasks that mount one of pyswarm's APIs.

A bind mount refers to one socket, not to a path. Once no process has this socket open, the mount never works again. So
a process of its own (`socket_holder`) keeps each socket open, and connections wait while no daemon runs.

That process is not the relay, so the socket depends neither on the relay's replacement nor on a node's unlocked keys.
The sockets in /run/pyswarm end with the daemon, so that commands fail at once while it is stopped.
"""

import asyncio
import os
import secrets
import socket
import sys
from pathlib import Path

from core.errors import Unavailable
from core.faults import keep_running
from core.files import make_private_folder
from core.logs import logger
from ingress import process
from pyswarm.daemon.node import socket_holder
from worker.executor.sockets import Kind

_ADOPT_SECONDS = 10.0
_RESTART_PAUSE = 1.0
_HOUR = 3600.0

log = logger("node")


class SocketHolders:
    """Implements `worker.executor.sockets.SocketProvider` in `folder`.

    A socket is created when the first task needs it. Its file has a random name, so a container's mount shows whether
    the container has the current socket. Deleting `folder` ends the holder processes.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder.absolute()
        self.listeners: asyncio.Queue[tuple[Kind, socket.socket]] = asyncio.Queue()
        """Gets each adopted or created socket. The receiver serves and closes it."""
        self._paths: dict[Kind, Path] = {}
        self._holders: dict[Kind, int] = {}
        """The process ids."""
        self._watchers: set[asyncio.Task[None]] = set()
        self._lock = asyncio.Lock()

    async def adopt(self) -> None:
        """Take over the sockets of the previous daemon. Delete the files of sockets that no process has kept open."""
        for kind in Kind:
            if (control := self._control(kind)).exists():
                try:
                    self._add(kind, *await asyncio.to_thread(_receive, control))
                except OSError as error:
                    log.warning("a socket for tasks was not kept open", socket=kind.value, reason=str(error))
                    control.unlink(missing_ok=True)
        for path in self.folder.glob("*.sock"):
            if not self.is_open(path):
                path.unlink()

    def is_open(self, path: Path) -> bool:
        return path in self._paths.values()

    async def provide(self, kind: Kind) -> Path:
        """Return the socket's file, and create the socket if needed. Raises OSError and Unavailable."""
        async with self._lock:
            if kind not in self._paths or not self._paths[kind].exists():
                make_private_folder(self.folder)
                path = self.folder / f"{kind.value}-{secrets.token_hex(4)}.sock"
                listener = socket.socket(socket.AF_UNIX)
                try:
                    listener.bind(str(path))
                    listener.listen()
                    self._add(kind, listener, await self._start_holder(kind, listener))
                except BaseException:
                    listener.close()
                    path.unlink(missing_ok=True)
                    raise
            return self._paths[kind]

    async def close(self) -> None:
        """Close this process's descriptors. The sockets stay open in the holder processes."""
        for watcher in self._watchers:
            watcher.cancel()
        await asyncio.gather(*self._watchers, return_exceptions=True)
        while not self.listeners.empty():
            self.listeners.get_nowait()[1].close()

    def _add(self, kind: Kind, listener: socket.socket, holder: int) -> None:
        self._paths[kind], self._holders[kind] = Path(listener.getsockname()), holder
        self.listeners.put_nowait((kind, listener.dup()))
        watcher = asyncio.create_task(keep_running("the watch of a socket", lambda: self._keep_held(kind, listener)))
        self._watchers.add(watcher)
        watcher.add_done_callback(self._watchers.discard)
        watcher.add_done_callback(lambda _: listener.close())

    async def _keep_held(self, kind: Kind, listener: socket.socket) -> None:
        """Restart the holder process whenever it ends, until the socket's file is deleted."""
        path = Path(listener.getsockname())
        while True:
            while not await process.gone(self._holders[kind], within=_HOUR):
                pass
            if not path.exists():  # noqa: ASYNC240 - the state folder is on a local disk
                return
            log.warning("the process that keeps a socket for tasks open has ended and is restarted", socket=kind.value)
            try:
                self._holders[kind] = await self._start_holder(kind, listener)
            except (Unavailable, OSError) as error:
                log.error("tasks will lose their socket when the daemon ends; retrying", reason=str(error))
            await asyncio.sleep(_RESTART_PAUSE)

    async def _start_holder(self, kind: Kind, listener: socket.socket) -> int:
        descriptor = listener.fileno()
        command = [sys.executable, "-I", "-S", socket_holder.__file__, str(self._control(kind)), str(descriptor)]
        return await process.start("socket holder", command, [descriptor], socket_holder.READY, process.START_LIMIT)

    def _control(self, kind: Kind) -> Path:
        return self.folder / f"{kind.value}.holder"


def _receive(control: Path) -> tuple[socket.socket, int]:
    """Return the socket that a holder process keeps open, and the id of this process. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as holder:
        holder.settimeout(_ADOPT_SECONDS)
        holder.connect(str(control))
        pid, descriptors, _, _ = socket.recv_fds(holder, 32, 1)
    if not descriptors:
        raise ConnectionResetError("the holder process has ended")
    os.set_inheritable(descriptors[0], False)
    return socket.socket(fileno=descriptors[0]), int(pid)
