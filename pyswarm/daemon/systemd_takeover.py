"""Take over the state folder from a daemon that runs outside systemd.

Without the systemd unit, `init` and `join` start a daemon themselves. If the unit is installed and started later, the
unit's daemon has to replace the daemon that already runs.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

from core.logs import logger
from pyswarm.daemon.node.state import LOCK, FolderInUse, StateDir

_LIMIT = 60.0
"""The maximum time that the other daemon may take to stop, in seconds. A leader first transfers its leadership."""
_POLL = 0.1

log = logger("node")


def open_state(path: Path) -> StateDir:
    """Open and lock the state folder `path`.

    If this process is a systemd service, first stop a daemon outside systemd that uses the folder. The node's
    containers and relay keep running.

    Raises FolderInUse if the other daemon must not be stopped, or does not stop within 60 s. Raises FailedPrecondition
    if the folder holds files of other programs.
    """
    try:
        return StateDir(path)
    except FolderInUse:
        owner = _owner(path / LOCK)
        if not _started_by_systemd(os.getpid()) or (owner is not None and _started_by_systemd(owner)):
            raise
    if owner is not None:
        log.info("stopping the daemon that runs outside systemd; this service replaces it", pid=owner)
        with suppress(ProcessLookupError):
            os.kill(owner, signal.SIGTERM)
    end = time.monotonic() + _LIMIT
    while True:
        try:
            return StateDir(path)
        except FolderInUse:
            if time.monotonic() > end:
                raise
        time.sleep(_POLL)


def _owner(lock: Path) -> int | None:
    """Return the id of the process that has locked the file `lock`, or None."""
    wanted = lock.stat()
    for line in Path("/proc/locks").read_text().splitlines():
        # 1: FLOCK  ADVISORY  WRITE 7850 fe:00:2146593 0 EOF
        _, kind, _, _, pid, file, *_ = line.split()
        if kind == "FLOCK" and file.rpartition(":")[2] == str(wanted.st_ino) and _has_open(int(pid), wanted):
            return int(pid)
    return None


def _has_open(pid: int, wanted: os.stat_result) -> bool:
    """Return whether the process has opened the file that `wanted` (a stat result) describes.

    A file on another file system may have the same inode number.
    """
    with suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                if os.path.samestat(descriptor.stat(), wanted):
                    return True
    return False


def _started_by_systemd(pid: int) -> bool:
    """Return whether the process is the main process of a systemd service.

    systemd sets SYSTEMD_EXEC_PID to the main process's id. Child processes inherit the variable, but have other ids.
    """
    try:
        environment = Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return False
    return f"SYSTEMD_EXEC_PID={pid}".encode() in environment
