"""Runs the dashboard in the foreground."""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
import time

from aiohttp import web

from core.errors import FailedPrecondition
from core.logs import configure
from pyswarm.common.http import MAX_HEAD, HideRequests
from pyswarm.dashboard.access import TOKEN_SECONDS, Access
from pyswarm.dashboard.app import make_app
from pyswarm.dashboard.daemon import Daemon

_ADDRESS = "127.0.0.1"
_GRACE = 1.0
"""Seconds in which open requests may finish when the dashboard stops."""
_LOG = logging.getLogger("pyswarm.dashboard.http")
_LOG.addFilter(HideRequests())


def run(socket_path: str, port: int, is_read_only: bool, is_remote: bool) -> None:
    """Serve until an interrupt. Raises FailedPrecondition if the port is in use."""
    configure()
    asyncio.run(_run(socket_path, port, is_read_only, is_remote))


async def _run(socket_path: str, port: int, is_read_only: bool, is_remote: bool) -> None:
    access = Access()
    # Browsers also send the cookies of servers on other ports of this address, so the headers can be long.
    runner = web.AppRunner(
        make_app(Daemon(socket_path), access, is_read_only),
        access_log=None,
        logger=_LOG,
        shutdown_timeout=_GRACE,
        max_line_size=MAX_HEAD,
        max_field_size=MAX_HEAD,
    )
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, _ADDRESS, port).start()
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error)
            raise FailedPrecondition(
                f"cannot listen on {_ADDRESS}:{port}: {reason}; choose another port with --port"
            ) from None
        await _wait_for_end(access, port, is_remote)
    finally:
        await runner.cleanup()


async def _wait_for_end(access: Access, port: int, is_remote: bool) -> None:
    """Print an address, and another one whenever the user presses Enter. Return on SIGINT or SIGTERM."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, ended.set)

    def show_address() -> None:
        print(f"http://{_ADDRESS}:{port}/#{access.new_token(time.monotonic())}", flush=True)

    def read_enter() -> None:
        if sys.stdin.readline():
            show_address()
        else:
            loop.remove_reader(sys.stdin)

    show_address()
    print(f"Open this address within {TOKEN_SECONDS // 60} minutes; it works once.", file=sys.stderr)
    if not is_remote:
        forward = f"ssh -L {port}:{_ADDRESS}:{port} root@{socket.gethostname()}"
        print(f"From another machine, first run: {forward}", file=sys.stderr)
    if sys.stdin.isatty():
        print("Enter prints another address, Ctrl-C ends the dashboard.", file=sys.stderr)
        loop.add_reader(sys.stdin, read_enter)
    await ended.wait()
    with contextlib.suppress(ValueError):
        loop.remove_reader(sys.stdin)
