"""The daemon's process: start-up and orderly shutdown."""

import asyncio
import faulthandler
import gc
import grp
import os
import resource
import signal
import socket
from contextlib import suppress

from core import logs
from core.errors import PyswarmError, Unavailable
from core.event_loop import run_on_event_loop
from core.faults import keep_all_running, keep_running
from core.interpreter import release_memory, tune_interpreter
from core.late_imports import import_late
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
from worker.executor.factory import backend_module
from worker.executor.sockets import Kind

__all__ = ["DaemonConfig", "run"]

_RESUME_WAIT = 10.0
"""The longest time in seconds for which the calls of tasks wait while the node's services start."""
_RESUME_POLL = 0.05
_GATEWAY_POLL = 1.0
_LOAD_DELAY = 60.0
"""In seconds."""
_LATE_MODULES = (
    "manager.server.manager",
    "pyswarm.daemon.leader.backups",
    "pyswarm.daemon.leader.notifications",
    "pyswarm.daemon.leader.disk_alarm",
    "pyswarm.daemon.usage_history.recorder",
    "pyswarm.daemon.api.endpoints",
    "pyswarm.daemon.access.process",
    "pyswarm.daemon.api.audited_request",
    "pyswarm.daemon.metrics.cluster",
    "pyswarm.daemon.node.bootstrap",
    "pyswarm.daemon.node.recovery",
    "pyswarm.daemon.node.stored_backups",
    "pyswarm.daemon.node.target_recovery",
    "pyswarm.daemon.metrics.images",
    "pyswarm.daemon.metrics.precautions",
    "pyswarm.daemon.metrics.releases",
    "pyswarm.daemon.metrics.routes",
    "pyswarm.daemon.metrics.teams",
    "pyswarm.daemon.metrics.volumes",
    "pyswarm.daemon.metrics.workloads",
)

log = logs.logger("node")
_MESSAGES_PER_TIMEOUT = 4


def run(config: DaemonConfig) -> int:
    """Run the daemon until SIGTERM or SIGINT. Return the process's exit status."""
    faulthandler.enable(2)  # otherwise a crash in a C library would leave nothing in the log
    protect_own_process()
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


def _raise_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


async def load_remaining_modules(delay: float, executor: str = "docker") -> None:
    """After `delay` seconds, import the modules that this node has not needed yet.

    Otherwise, the daemon could import them after an update of pyswarm's files, and mix modules of two versions
    until its next restart. `manager.routing.certificates.acme.libraries` does the same for the large libraries of ACME.
    """
    await asyncio.sleep(delay)
    native = ("pyswarm.daemon.native.late_endpoints",) if executor == "native" else ()
    for module in (*_LATE_MODULES, backend_module(executor), *native):
        try:
            await import_late(module)
        except Unavailable as error:
            log.error("a part of the daemon is not available", reason=error.message)
    gc.freeze()  # `tune_interpreter` did this for the modules that were loaded at the start


async def _serve(config: DaemonConfig) -> None:
    watchdog = asyncio.create_task(keep_running("the watchdog", Watchdog().run))
    state = open_state(config.state_dir)
    await select_executor(state, config.executor)
    node = LocalNodeApi(config, state)
    server = Server(make_app(node), config.socket, _existing_group(config.socket_group))
    discovery = Server(make_discovery_app(node), config.discovery_socket)
    metrics = MetricsServer(config.metrics_addr, node)
    native = _native_server(config, node)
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
            "the loading of modules": lambda: load_remaining_modules(_LOAD_DELAY, config.executor),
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
    while True:
        if (view := node.view()) is not None and view.all(Gateway):
            await import_late("pyswarm.daemon.access.process")
            from pyswarm.daemon.access.process import serve_users

            await serve_users(node, config.socket.absolute().with_name(f"{config.socket.name}.gateway"))
        await asyncio.sleep(_GATEWAY_POLL)


def _native_server(config: DaemonConfig, node: LocalNodeApi) -> Server | None:
    if config.native_socket is None:
        return None
    from pyswarm.daemon.native.app import make_native_app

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
    sockets: SocketHolders, server: Server, discovery: Server, node: LocalNodeApi, resuming: "asyncio.Task[None]"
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
