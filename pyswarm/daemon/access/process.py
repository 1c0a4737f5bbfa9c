"""Runs the gateway's process on a manager, and gives it its settings and certificates."""

import asyncio
import json
import os
import socket
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from time import time_ns

from core.changes import Changes
from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import Certificate, GatewaySpec
from core.model.certificates import ROOT
from core.programs import module_command
from manager.routing.certificates.internal import issue_leaf
from manager.rules.teams import gateway_of
from pyswarm.common.gateway import GATEWAY_USER, INTERNAL_NAME
from pyswarm.daemon.access.app import make_users_app
from pyswarm.daemon.access.logins import SESSIONS
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import NodeApi
from worker.programs import Program, started

_PAUSE_SECONDS = 0.5
"""The least time between two readings of the settings."""
_CLOCK_SECONDS = 5.0
"""The longest time between them. After a step of the clock, the certificate may not be valid."""
_RENEWAL = 24 * 3600 * SECOND
_COMMAND = module_command("pyswarm.gateway")


@dataclass(frozen=True, slots=True)
class _Settings:
    spec: GatewaySpec
    root: Certificate
    public: bytes = field(repr=False)
    """The key and the certificate for browsers; empty until they are issued."""


async def serve_users(node: NodeApi, changes: Changes, path: Path) -> None:
    """Run the gateway, with a socket at the absolute `path`, until it is disabled or gets another port.

    `changes` are those of the node's view. Raises FailedPrecondition if the port is in use, or the process ends.
    """
    settings = _read_settings(node)
    if settings is None:
        return
    app = make_users_app(node)
    server = Server(app, path)
    listener = _listen(settings.spec.port)
    ours, theirs = socket.socketpair()
    watching = asyncio.create_task(app[SESSIONS].watch())
    try:
        await server.start()
        os.chown(path, GATEWAY_USER, -1)
        command = (*_COMMAND, str(listener.fileno()), str(path))
        async with started(
            command, grace=1, environment=_environment(), stdin=theirs.fileno(), pass_fds=[listener.fileno()]
        ) as program:
            ending = asyncio.create_task(_relay_log(program))
            await _send_settings(node, changes, settings.spec.port, ours, ending)
            if ending.done():
                raise FailedPrecondition("its process has ended")
            ending.cancel()
    finally:
        watching.cancel()
        listener.close()
        ours.close()
        theirs.close()
        await server.stop()


def _listen(port: int) -> socket.socket:
    """Open the port before the process starts. Early clients then wait for it, and are not refused."""
    has_ipv6 = socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if has_ipv6 else socket.AF_INET
    try:
        return socket.create_server(("", port), family=family, dualstack_ipv6=has_ipv6)
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        raise FailedPrecondition(
            f"cannot listen on port {port} ({reason}): choose another with `pyswarm gateway enable --port`"
        ) from None


async def _send_settings(
    node: NodeApi, changes: Changes, port: int, channel: socket.socket, ending: asyncio.Task[None]
) -> None:
    """Send a line with the settings at each change, and a new certificate each day."""
    channel.setblocking(False)
    sent = None
    ending.add_done_callback(lambda _: changes.notify())
    while not ending.done():
        seen = changes.count
        settings = _read_settings(node)
        if settings is None or settings.spec.port != port:
            return
        day = time_ns() // _RENEWAL
        state = (settings.spec.host, settings.root.chain, settings.public, day)
        if state != sent:
            await asyncio.get_running_loop().sock_sendall(channel, _settings_line(settings))
            sent = state
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLOCK_SECONDS):
                await changes.wait(seen)
            await asyncio.wait([ending], timeout=_PAUSE_SECONDS)


def _settings_line(settings: _Settings) -> bytes:
    """Return the line of JSON for the gateway, with a newly issued certificate for clients."""
    internal = issue_leaf(INTERNAL_NAME, settings.root, time_ns())
    values = {
        "host": settings.spec.host,
        "root": settings.root.chain.decode(),
        "internal": (internal.key + internal.chain).decode(),
        "public": settings.public.decode(),
    }
    return json.dumps(values).encode() + b"\n"


def _read_settings(node: NodeApi) -> _Settings | None:
    """Return the gateway's settings, or None if no gateway shall run."""
    view = node.view()
    if view is None:
        return None
    gateway = gateway_of(view)
    root = view.named(Certificate, ROOT)
    if gateway is None or root is None or not root.chain:
        return None
    certificate = view.named(Certificate, gateway.spec.host)
    public = certificate.key + certificate.chain if certificate else b""
    return _Settings(gateway.spec, root, public)


async def _relay_log(program: Program) -> None:
    """Pass the process's log on, until the process ends."""
    while data := await program.stderr.read(1 << 16):
        sys.stderr.write(data.decode(errors="replace"))


def _environment() -> dict[str, str]:
    """Return the daemon's variables without those that may have credentials.

    The gateway calls only the daemon's socket, so it need not hold the public CA certificates in memory.
    """
    kept = {key: value for key, value in os.environ.items() if key in ("PATH", "LANG") or key.startswith("PYTHON")}
    return kept | {"SSL_CERT_FILE": os.devnull}
