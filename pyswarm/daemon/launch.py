"""Starts the daemon for a command that finds no running daemon."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from core.errors import FailedPrecondition, Unavailable
from pyswarm.common.socket_path import DEFAULT_SOCKET

UNIT = "pyswarm.service"
LOG = Path("/var/log/pyswarm.log")
_SECONDS = 30.0


def start_daemon(socket_path: str, is_up: Callable[[], bool]) -> None:
    """Start the daemon and return once `is_up` returns true.

    Uses systemd if the unit is installed, else starts a detached process. Raises FailedPrecondition if only root may
    start the daemon. Raises Unavailable if the daemon cannot be started or does not answer within 30 s.
    """
    where = f"see {LOG}"
    daemon: subprocess.Popen[bytes] | None = None
    if socket_path == DEFAULT_SOCKET and _unit_installed():
        where = f"see `journalctl -u {UNIT}`"
        started = subprocess.run(["systemctl", "start", UNIT], stderr=subprocess.PIPE, text=True)
        if started.returncode != 0:
            raise Unavailable(f"systemd cannot start {UNIT}: {started.stderr.strip()}; {where}")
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


def _unit_installed() -> bool:
    if not Path("/run/systemd/system").is_dir() or shutil.which("systemctl") is None:
        return False
    return subprocess.run(["systemctl", "cat", UNIT], capture_output=True).returncode == 0


def detached(socket_path: str) -> "subprocess.Popen[bytes]":
    """Start a daemon in a new session, so that it keeps running after the calling command has ended."""
    log = os.open(LOG, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    try:
        return subprocess.Popen(
            [sys.executable, "-m", "pyswarm", "daemon", "--socket", socket_path],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    finally:
        os.close(log)
