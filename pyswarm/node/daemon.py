"""The daemon's process: start-up and orderly shutdown."""

import asyncio
import gc
import os
import resource
import signal
from contextlib import suppress

from core import logs
from core.errors import PyswarmError, Unavailable
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from core.late_imports import import_late
from pyswarm.engineapi.app import make_app
from pyswarm.engineapi.routes import handler_modules
from pyswarm.engineapi.server import Server
from pyswarm.node.config import DaemonConfig
from pyswarm.node.local import LocalNodeApi
from pyswarm.node.metrics import MetricsServer
from pyswarm.node.takeover import open_state

__all__ = ["DaemonConfig", "run"]

_NICENESS = -10

_LOAD_DELAY = 60.0
"""In seconds."""
_LATE_MODULES = (
    "manager.manager",
    "pyswarm.node.founding",
    "pyswarm.node.recovery",
    "pyswarm.node.volume_metrics",
    *handler_modules(),
)

log = logs.logger("node")


def run(config: DaemonConfig) -> int:
    """Run the daemon until SIGTERM or SIGINT. Return the process's exit status."""
    _raise_priority()
    _raise_file_limit()
    tune_interpreter()
    logs.configure("json" if config.log_format == "json" else "human", config.log_level)
    try:
        run_on_event_loop(_serve(config))
    except PyswarmError as error:
        log.critical("the daemon cannot start", reason=error.message)
        return 1
    except OSError as error:
        folders = f"{config.state_dir} and {config.socket.parent}"
        log.critical("the daemon cannot start", reason=f"{error}; the daemon must be able to write to {folders}")
        return 1
    return 0


def _raise_priority() -> None:
    """Give this process a higher CPU priority than containers have, if permitted.

    With equal priorities, busy containers could delay a manager's heartbeats until the manager counts as unreachable.
    """
    with suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, _NICENESS)


def _raise_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


async def load_remaining_modules(delay: float) -> None:
    """After `delay` seconds, import the modules that this node has not needed yet.

    Otherwise, the daemon could import them after an update of pyswarm's files, and mix modules of two versions
    until its next restart.
    """
    await asyncio.sleep(delay)
    for module in _LATE_MODULES:
        try:
            await import_late(module)
        except Unavailable as error:
            log.error("a part of the daemon is not available", reason=error.message)
    gc.freeze()  # `tune_interpreter` did this for the modules that were loaded at the start


async def _serve(config: DaemonConfig) -> None:
    state = open_state(config.state_dir)
    node = LocalNodeApi(config, state)
    server = Server(make_app(node), config.socket)
    metrics = MetricsServer(config.metrics_addr, node)
    stop_requested = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop_requested.set)
    try:
        await server.start()
        await metrics.start()
        log.info("daemon started", state_dir=str(config.state_dir), socket=str(config.socket))
        tasks = [
            asyncio.create_task(node.resume()),
            asyncio.create_task(node.follow_address()),
            asyncio.create_task(load_remaining_modules(_LOAD_DELAY)),
        ]
        await stop_requested.wait()
        log.info("daemon is stopping; containers and published ports keep running")
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    finally:
        await metrics.stop()
        await server.stop()
        await node.stop()
        state.close()
