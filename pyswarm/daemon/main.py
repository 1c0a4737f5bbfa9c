"""The daemon's process: start-up and orderly shutdown."""

import asyncio
import faulthandler
import grp
import os
import resource
import signal
import socket
import traceback
from contextlib import suppress
from importlib import import_module

from core import logs, model
from core.errors import PyswarmError, Unavailable
from core.event_loop import run_on_event_loop
from core.faults import keep_all_running, keep_running
from core.interpreter import release_memory, tune_interpreter
from core.late_imports import import_late, resolve_lazy_imports
from core.linux.priority import protect_own_process
from core.linux.systemd import reserve_daemon_memory
from core.model import Gateway
from pyswarm.daemon.api.app import make_app, make_discovery_app
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.metrics.server import MetricsServer
from pyswarm.daemon.node.executor_choice import select_executor
from pyswarm.daemon.node.local import LocalNodeApi
from pyswarm.daemon.node.task_sockets import SocketHolders
from pyswarm.daemon.node_api import NotManager, SwarmLocked
from pyswarm.daemon.systemd_takeover import open_state
from worker.executor.factory import load_backend
from worker.executor.sockets import Kind
lazy from pyswarm.daemon.access.process import serve_users
lazy from pyswarm.daemon.native.app import make_native_app

__all__ = ["DaemonConfig", "run"]

_RESUME_WAIT = 10.0
"""The longest time in seconds for which the calls of tasks wait while the node's services start."""
_RESUME_POLL = 0.05
_GATEWAY_POLL = 1.0
_IMPORTED_BY_FUNCTIONS = ("array", "cryptography.hazmat.backends.openssl", "encodings.idna")
"""By those of libraries. tests/api/managers/test_late_imports.py names missing ones."""

log = logs.logger("node")
_MESSAGES_PER_TIMEOUT = 4


def run(config: DaemonConfig) -> int:
    """Run the daemon until SIGTERM or SIGINT. Return the process's exit status."""
    faulthandler.enable(2)  # otherwise a crash in a C library would leave nothing in the log
    protect_own_process()
    _raise_file_limit()
    _import_early()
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


def _import_early() -> None:
    """Load the modules that the event loop would otherwise import at their first use."""
    for name in _IMPORTED_BY_FUNCTIONS:
        import_module(name)
    resolve_lazy_imports(model)
    resolve_lazy_imports(traceback)


def _raise_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


async def _serve(config: DaemonConfig) -> None:
    watchdog = asyncio.create_task(keep_running("the watchdog", Watchdog().run))
    state = open_state(config.state_dir)
    await select_executor(state, config.executor)
    await load_backend(config.executor)
    node = LocalNodeApi(config, state)
    server = Server(make_app(node), config.socket, _existing_group(config.socket_group))
    discovery = Server(make_discovery_app(node), config.discovery_socket)
    metrics = MetricsServer(config.metrics_addr, node)
    native = await _native_server(config, node)
    stop_requested = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop_requested.set)
    try:
        await state.sockets.adopt()
        if native is not None:
            await native.start()
        await server.start()
        await _start_discovery(discovery)
        await metrics.start()
        log.info("daemon started", state_dir=str(config.state_dir), socket=str(config.socket))
        resuming = asyncio.create_task(node.resume())
        parts = {
            "the server of the tasks' sockets": lambda: _serve_tasks(state.sockets, server, discovery, node, resuming),
            "the check of the node's address": node.follow_address,
            "the check for a clone": node.stop_if_cloned,
            "the reservation of memory": lambda: asyncio.to_thread(reserve_daemon_memory),
            "the release of memory": release_memory,
            "the gateway": lambda: _run_gateway(node, config),
        }
        tasks = [resuming, watchdog, asyncio.create_task(keep_all_running(parts))]
        await stop_requested.wait()
        log.info("daemon is stopping; containers and published ports keep running")
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    finally:
        await metrics.stop()
        await asyncio.gather(server.stop(), discovery.stop())
        await node.stop()
        if native is not None:  # the node needs it to end the commands of users
            await native.stop()
        await state.sockets.close()
        state.close()


async def _run_gateway(node: LocalNodeApi, config: DaemonConfig) -> None:
    """Run the gateway whenever this node is a manager of a cluster that has enabled it."""

    async def serve() -> None:
        if (view := node.view()) is not None and view.all(Gateway):
            await import_late("pyswarm.daemon.access.process")
            await serve_users(node, node.changes, config.socket.absolute().with_name(f"{config.socket.name}.gateway"))

    await node.changes.repeat(serve, _GATEWAY_POLL)


async def _native_server(config: DaemonConfig, node: LocalNodeApi) -> Server | None:
    if config.native_socket is None:
        return None
    await import_late("pyswarm.daemon.native.app")
    return Server(make_native_app(node, lambda: node.backend), config.native_socket)


def _existing_group(name: str) -> str | None:
    """Return `name` if such a group exists. A missing group must not keep a node down."""
    try:
        return grp.getgrnam(name).gr_name if name else None
    except KeyError:
        advice = f"run `groupadd --system {name}`, and restart the daemon"
        log.warning("only root can use the socket, because its group does not exist", group=name, advice=advice)
        return None


async def _start_discovery(discovery: Server) -> None:
    """Start the discovery socket. The node can run without it, for example if its longer path is too long."""
    try:
        await discovery.start()
    except (PyswarmError, OSError) as error:
        log.error("the discovery socket cannot be created", reason=str(error))


async def _serve_tasks(
    sockets: SocketHolders, server: Server, discovery: Server, node: LocalNodeApi, resuming: asyncio.Task[None]
) -> None:
    """Serve the sockets that tasks mount, until cancelled.

    Begin when the node's services run. Otherwise, the calls that have waited during a restart would fail at its end.
    """
    with suppress(TimeoutError):
        async with asyncio.timeout(_RESUME_WAIT):
            await asyncio.wait([resuming])
            while _is_manager_starting(node):  # noqa: ASYNC110 - no event signals the start
                await asyncio.sleep(_RESUME_POLL)
    while True:
        kind, listener = await sockets.listeners.get()
        await (discovery if kind is Kind.DISCOVERY else server).serve(listener)


def _is_manager_starting(node: LocalNodeApi) -> bool:
    try:
        node.control()
    except Unavailable as error:
        return not isinstance(error, NotManager | SwarmLocked)
    return False


class Watchdog:
    """Does nothing unless the unit sets WatchdogSec. Create it before any child process, which must not notify."""

    def __init__(self) -> None:
        address = os.environ.pop("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._timeout = int(os.environ.pop("WATCHDOG_USEC", "0")) / 1e6
        if self._timeout:
            # The unit's WatchdogSignal. Unlike SIGABRT, it leaves no core dump, which would contain secrets.
            faulthandler.register(signal.SIGALRM, file=2, chain=True)

    async def run(self) -> None:
        """Notify systemd regularly, until cancelled."""
        while self._address and self._timeout:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock, suppress(OSError):  # systemd may be busy
                sock.sendto(b"WATCHDOG=1", socket.MSG_DONTWAIT, self._address)
            await asyncio.sleep(self._timeout / _MESSAGES_PER_TIMEOUT)
