"""The HTTP server on the Unix socket."""

import logging
import os
import shutil
import socket
import stat
from contextlib import suppress
from pathlib import Path

from aiohttp import web

from core.errors import FailedPrecondition
from pyswarm.common.http import MAX_HEAD, HideRequests

_MODE = 0o660
_BACKLOG = 128
_GRACE = 1.0
"""Seconds in which open requests may finish when the daemon stops."""


_LOG = logging.getLogger("pyswarm.engineapi.http")
_LOG.addFilter(HideRequests())


class Server:
    """Serves `app` on the Unix socket `path`.

    Access to the socket means root access to the cluster's hosts. So only root and the members of `group` can open it.
    """

    def __init__(self, app: web.Application, path: Path, group: str | None = None) -> None:
        self._path = path
        self._group = group
        self._is_bound = False
        # Some requests are forwarded to the Docker Engine with their Content-Encoding header. So do not decompress the
        # bodies.
        self._runner = web.AppRunner(
            app,
            access_log=None,
            logger=_LOG,
            handler_cancellation=True,
            shutdown_timeout=_GRACE,
            auto_decompress=False,
            tcp_keepalive=False,  # it has no effect on a Unix socket
            max_line_size=MAX_HEAD,
            max_field_size=MAX_HEAD,
        )

    async def start(self) -> None:
        """Start to serve. Raise FailedPrecondition if `path` is served by another daemon or is not a socket."""
        listener = _listen(self._path, self._group)
        self._is_bound = True
        await self.serve(listener)

    async def serve(self, listener: socket.socket) -> None:
        """Also serve the connections of `listener`. `stop` closes it, but keeps its file."""
        if self._runner.server is None:
            await self._runner.setup()
        await web.SockSite(self._runner, listener).start()

    async def stop(self) -> None:
        await self._runner.cleanup()
        if self._is_bound:  # otherwise, the file may belong to another daemon
            self._path.unlink(missing_ok=True)


def _listen(path: Path, group: str | None) -> socket.socket:
    path.parent.mkdir(parents=True, exist_ok=True)
    _remove_stale_socket(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listener.bind(str(path))
    path.chmod(_MODE)
    if group is not None:
        shutil.chown(path, group=group)
    listener.listen(_BACKLOG)
    return listener


def _remove_stale_socket(path: Path) -> None:
    """Raise FailedPrecondition if `path` is in use or is not a socket."""
    # After a reboot, the engine creates a folder here if it starts a container with `--volume PATH` before the daemon.
    with suppress(OSError):
        path.rmdir()
    try:
        mode = os.lstat(path).st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise FailedPrecondition(f"{path} exists and is not a socket: remove it, or choose another path with --socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(1)
        try:
            probe.connect(str(path))
        except ConnectionRefusedError:
            path.unlink(missing_ok=True)
            return
    raise FailedPrecondition(f"another daemon serves {path}: stop it first, or choose another socket with --socket")
