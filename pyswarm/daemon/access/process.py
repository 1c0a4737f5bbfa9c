"""Runs the gateway's process on a manager, and gives it its settings and certificates."""

import asyncio
import json
import os
import socket
import sys
from pathlib import Path
from time import time_ns

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import Certificate, GatewaySpec
from core.model.certificates import ROOT
from manager.queries.teams import gateway_of
from manager.routing.certificates.internal import issue_leaf
from pyswarm.common.gateway import GATEWAY_USER, INTERNAL_NAME
from pyswarm.daemon.access.app import make_users_app
from pyswarm.daemon.access.logins import SESSIONS
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import NodeApi
from worker.programs import Program, started

_POLL_SECONDS = 0.5
_RENEWAL = 24 * 3600 * SECOND
_COMMAND = (sys.executable, "-P", "-m", "pyswarm.gateway")


async def serve_users(node: NodeApi, path: Path) -> None:
    """Run the gateway, with a socket at the absolute `path`, until it is disabled or gets another port.

    Raises FailedPrecondition if the process ends.
    """
    if (wanted := _wanted(node)) is None:
        return
    app = make_users_app(node)
    server, (ours, theirs) = Server(app, path), socket.socketpair()
    watching = asyncio.create_task(app[SESSIONS].watch())
    try:
        await server.start()
        os.chown(path, GATEWAY_USER, -1)
        command = (*_COMMAND, str(wanted[0].port), path)
        async with started(command, grace=1, environment=_environment(), stdin=theirs.fileno()) as program:
            ending = asyncio.create_task(_relay_log(program))
            await _send_settings(node, wanted[0].port, ours, ending)
            if ending.done():
                raise FailedPrecondition(ending.result() or "its process has ended")
            ending.cancel()
    finally:
        watching.cancel()
        ours.close()
        theirs.close()
        await server.stop()


async def _send_settings(node: NodeApi, port: int, channel: socket.socket, ending: "asyncio.Task[str]") -> None:
    """Send a line with the settings at each change, and a new certificate each day."""
    channel.setblocking(False)
    sent = None
    while not ending.done() and (wanted := _wanted(node)) is not None and wanted[0].port == port:
        spec, root, public = wanted
        if sent != (state := (spec.host, root.chain, public, time_ns() // _RENEWAL)):
            own = issue_leaf(INTERNAL_NAME, root, time_ns())
            texts = {"root": root.chain, "internal": own.key + own.chain, "public": public}
            line = json.dumps({"host": spec.host, **{key: text.decode() for key, text in texts.items()}})
            await asyncio.get_running_loop().sock_sendall(channel, line.encode() + b"\n")
            sent = state
        await asyncio.wait([ending], timeout=_POLL_SECONDS)


def _wanted(node: NodeApi) -> tuple[GatewaySpec, Certificate, bytes] | None:
    """Return the settings, the root, and the key and certificate for browsers. Return None if no gateway shall run."""
    if (view := node.view()) is None:
        return None
    gateway, root = gateway_of(view), view.named(Certificate, ROOT)
    if gateway is None or root is None or not root.chain:
        return None
    public = view.named(Certificate, gateway.spec.host)
    return gateway.spec, root, public.key + public.chain if public else b""


async def _relay_log(program: Program) -> str:
    """Pass the process's log on. When it ends, return the reason that it has printed."""
    while data := await program.stderr.read(1 << 16):
        sys.stderr.write(data.decode(errors="replace"))
    return (await program.stdout.read()).decode(errors="replace").strip()


def _environment() -> dict[str, str]:
    """Return the daemon's variables without those that may have credentials."""
    return {key: value for key, value in os.environ.items() if key in ("PATH", "LANG") or key.startswith("PYTHON")}
