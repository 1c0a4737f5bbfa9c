"""The gateway's process. It ends when its input closes.

The arguments are the file descriptor of its listening socket, and the path of the daemon's socket.
"""

import asyncio
import json
import os
import signal
import socket
import sys
from importlib import import_module

from core.late_imports import resolve_all_lazy_imports
from core.logs import configure
from pyswarm.common.gateway import GATEWAY_USER
from pyswarm.dashboard.manual import manual_contents
from pyswarm.gateway.server import Server, Settings

_LATE_MODULES = ("ast", "encodings.idna", "unicodedata")
"""The modules that functions import. tests/dashboard/test_gateway_files.py names missing ones."""


async def _serve(listener: socket.socket, daemon_socket: str) -> None:
    server = Server(daemon_socket)
    lines, _writer = await asyncio.open_unix_connection(sock=socket.socket(fileno=0), limit=1 << 20)
    _read_installation()
    os.setgroups([])
    os.setgid(GATEWAY_USER)
    os.setuid(GATEWAY_USER)
    server.configure(Settings(**json.loads(await lines.readline())))
    async with server.serving(listener):
        while line := await lines.readline():
            server.configure(Settings(**json.loads(line)))


def _read_installation() -> None:
    """Load all that the gateway needs of Python and pyswarm, whose files only root may be able to read."""
    for module in _LATE_MODULES:
        import_module(module)
    manual_contents()
    resolve_all_lazy_imports(skipped=["core.model"])  # the modules that use the model name their parts of it


def _close_input() -> None:
    """Shut down the standard input, which is a socket, so that `_serve` returns."""
    socket.socket(fileno=os.dup(0)).shutdown(socket.SHUT_RD)


def main() -> None:
    listener = socket.socket(fileno=int(sys.argv[1]))
    daemon_socket = sys.argv[2]
    configure()
    signal.signal(signal.SIGINT, lambda *_: _close_input())
    os.setpriority(os.PRIO_PROCESS, 0, 0)  # do not inherit the daemon's higher priority
    asyncio.run(_serve(listener, daemon_socket))


if __name__ == "__main__":
    main()
