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

from core.errors import FailedPrecondition, PyswarmError, Unauthenticated
from core.logs import configure
from pyswarm.common.http import MAX_HEAD, HideRequests
from pyswarm.dashboard.access import TOKEN_SECONDS, Access
from pyswarm.dashboard.app import SESSION, make_app
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import Follower

_ADDRESS = "127.0.0.1"
_GRACE = 1.0
"""Seconds in which open requests may finish when the dashboard stops."""
_LOGIN_SECONDS = 5.0
"""Seconds between two checks of the login."""
_LOG = logging.getLogger("pyswarm.dashboard.http")
_LOG.addFilter(HideRequests())


def run(socket_path: str, port: int, is_read_only: bool, is_remote: bool, has_login: bool) -> None:
    """Serve until an interrupt. Raises FailedPrecondition if the port is in use, and Unauthenticated at a logout."""
    configure()
    asyncio.run(_run(socket_path, port, is_read_only, is_remote, has_login))


async def _run(socket_path: str, port: int, is_read_only: bool, is_remote: bool, has_login: bool) -> None:
    access = Access()
    app = make_app(Daemon(socket_path), access, is_read_only, has_login)
    # Browsers also send the cookies of servers on other ports of this address, so the headers can be long.
    runner = web.AppRunner(
        app,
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
        ended = _offer_addresses(access, port, is_remote)
        await (_watch_login(app[SESSION].follower, ended) if has_login else ended.wait())
    finally:
        await runner.cleanup()


async def _watch_login(follower: Follower, ended: asyncio.Event) -> None:
    """Wait for `ended`. Raise Unauthenticated if the login ends before."""
    while not ended.is_set():
        with contextlib.suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(_LOGIN_SECONDS):
                await follower.read_login()
        if follower.is_refused:
            await asyncio.sleep(_GRACE)  # open tabs get the refusal, and clear their pages
            raise Unauthenticated("the dashboard has ended with its login: run `pyswarm login`, and start it again")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LOGIN_SECONDS):
                await ended.wait()


def _offer_addresses(access: Access, port: int, is_remote: bool) -> asyncio.Event:
    """Print an address, and another one whenever the user presses Enter. Return an event for SIGINT and SIGTERM."""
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
    return ended
