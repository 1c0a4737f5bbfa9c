"""Starts the daemon for a command that finds no running daemon."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from core.errors import FailedPrecondition, Unavailable
from core.programs import module_command, run_program
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.node.executor_choice import store_executor
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR, NODE_FILE

UNIT = "pyswarm.service"
LOG = Path("/var/log/pyswarm.log")
_SECONDS = 120.0
"""The time that the unit's watchdog gives a daemon for its start."""
_SYSTEMCTL_SECONDS = 300.0
_SEE_JOURNAL = f"see `journalctl -u {UNIT}`"


def start_daemon(socket_path: str, is_up: Callable[[], bool], executor: str | None = None) -> None:
    """Start the daemon and return once `is_up` returns true. `executor` counts only outside a cluster.

    Uses systemd if the unit is installed, else starts a detached process. Raises FailedPrecondition if only root may
    start the daemon. Raises Unavailable if the daemon cannot be started or does not answer within two minutes.
    """
    if executor is not None:
        _prepare_executor(executor)
    where = f"see {LOG}"
    daemon: subprocess.Popen[bytes] | None = None
    if socket_path == DEFAULT_SOCKET and _unit_installed():
        where = _SEE_JOURNAL
        _systemctl("start")
    else:
        try:
            daemon = detached(socket_path)
        except PermissionError as error:
            raise FailedPrecondition(
                f"no daemon answers on {socket_path}, and it cannot be started ({error.strerror}: {error.filename}): "
                "run this command as root, or start the daemon as root"
            ) from None
    end = time.monotonic() + _SECONDS
    while not is_up():
        if daemon is not None and daemon.poll() is not None:
            raise Unavailable(f"the daemon failed to start (exit status {daemon.returncode}); {where}")
        if time.monotonic() > end:
            raise Unavailable(f"the daemon was started but does not answer on {socket_path}; {where}")
        time.sleep(0.05)


def restart_unit(socket_path: str, is_up: Callable[[], bool], executor: str) -> None:
    """Restart the daemon of a node outside a cluster with `executor`. Do nothing unless systemd runs the daemon."""
    if socket_path == DEFAULT_SOCKET and _unit_installed():
        _prepare_executor(executor)
        _systemctl("stop")
        start_daemon(socket_path, is_up)


def _prepare_executor(executor: str) -> None:
    """Store the executor for the next daemon, except on a member of a cluster, which may have tasks."""
    try:
        if not (DEFAULT_STATE_DIR / NODE_FILE).exists():
            store_executor(DEFAULT_STATE_DIR, executor)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot select the executor ({error.strerror}: {error.filename}): run this command as root"
        ) from None


def _systemctl(verb: str) -> None:
    done = run_program(["systemctl", verb, UNIT], timeout=_SYSTEMCTL_SECONDS)
    if done.returncode != 0:
        raise Unavailable(f"systemd cannot {verb} {UNIT}: {done.stderr.strip()}; {_SEE_JOURNAL}")


def _unit_installed() -> bool:
    if not Path("/run/systemd/system").is_dir() or shutil.which("systemctl") is None:
        return False
    return run_program(["systemctl", "cat", UNIT]).returncode == 0


def detached(socket_path: str) -> subprocess.Popen[bytes]:
    """Start a daemon in a new session, so that it keeps running after the calling command has ended."""
    log = os.open(LOG, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    try:
        return subprocess.Popen(
            [*module_command("pyswarm"), "daemon", "--socket", socket_path],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    finally:
        os.close(log)
