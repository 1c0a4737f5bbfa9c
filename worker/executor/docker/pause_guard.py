"""A process that pauses containers, and resumes them at a signal, at the end of its input, or after a time.

The containers so resume even if the daemon is killed. This process also makes the requests to pause, because a request
of a killed daemon could take effect after the resumption. The file imports only the standard library, to start quickly.

Docker 20.10 can deadlock in a pause: a command that is just starting in the container, such as a health check, holds a
lock while it is frozen. An `inspect` then waits for this lock, and keeps `unpause` waiting. So if the engine does not
answer, this process thaws the container's cgroup itself.

Arguments: the engine's URL, the folder for the records, the longest pause in seconds, and the containers' ids.
Output: the line `paused`, or a line with an error.
"""

import json
import os
import re
import select
import signal
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Thread
from typing import Any

PAUSED = "paused"
_UNIX = "unix://"
_CGROUPS = Path("/sys/fs/cgroup")
_FREEZER_STATES = {"freezer.state": ("THAWED", "FROZEN"), "cgroup.freeze": ("0", "1")}
"""The files of cgroups v1 and v2."""
_REQUEST_SECONDS = 20.0
_UNPAUSE_SECONDS = 2.0
_ATTEMPTS = 30


def main(url: str, records: Path, seconds: float, containers: Sequence[str]) -> None:
    """Pause the containers. Afterwards, resume all that have a record, including those of an earlier process.

    A record is a file in `records` that is named after the container.
    """
    signalled, wakeup = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(wakeup)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    end = time.monotonic() + seconds
    try:
        for container in containers:
            _pause(url, records / container)
        print(PAUSED, flush=True)
        select.select([sys.stdin, signalled], [], [], max(0.0, end - time.monotonic()))
    except (OSError, HTTPException) as error:
        with suppress(OSError):  # the daemon has ended
            print(error, flush=True)
    finally:
        for record in list(records.iterdir()):
            Thread(target=_resume, args=(url, record)).start()


def freezer_of(container: str, cgroups: str) -> Path | None:
    """Return the file that freezes the container. `cgroups` is the text of /proc/PID/cgroup of one of its processes."""
    for hierarchy, name in (("freezer", "freezer.state"), ("", "cgroup.freeze")):
        if found := re.search(rf"^\d+:{hierarchy}:/(.*?{re.escape(container)}[^/\n]*)", cgroups, re.MULTILINE):
            return _CGROUPS / hierarchy / found[1] / name
    return None


def find_freezer(container: str) -> Path | None:
    """Return the file that freezes the container, without asking the engine."""
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if freezer := freezer_of(container, (path / "cgroup").read_text(errors="replace")):
                return freezer
    return None


def _pause(url: str, record: Path) -> None:
    _request(url, "GET", f"{record.name}/json")  # waits for commands that are starting, so deadlocks become rare
    record.touch()
    status, response = _request(url, "POST", f"{record.name}/pause")
    if status != HTTPStatus.NO_CONTENT:
        record.unlink()
        if status not in (HTTPStatus.CONFLICT, HTTPStatus.NOT_FOUND):  # else a user has paused it, or it has ended
            raise OSError(response.get("message"))


def _resume(url: str, record: Path) -> None:
    """Resume the container, and delete its record. Keep the record if the engine never answers."""
    container = record.name
    for attempt in range(_ATTEMPTS):
        with suppress(OSError, HTTPException):
            if _unpause_again(url, container) if attempt else _unpause(url, container):
                record.unlink(missing_ok=True)
                return
        _set_frozen(container, False)
        time.sleep(1)


def _unpause(url: str, container: str) -> bool:
    """Return whether the container runs or has ended."""
    status, _ = _request(url, "POST", f"{container}/unpause", _UNPAUSE_SECONDS)
    return status in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_FOUND)


def _unpause_again(url: str, container: str) -> bool:
    """Do the same as `_unpause` for a thawed container, which the engine may still list as paused."""
    _, details = _request(url, "GET", f"{container}/json")
    if not details.get("State", {}).get("Paused"):
        return True
    _set_frozen(container, True)  # the engine refuses to resume a container that is not frozen
    return _unpause(url, container)


def _set_frozen(container: str, is_frozen: bool) -> None:
    if freezer := find_freezer(container):
        with suppress(OSError):  # the container has ended
            freezer.write_text(_FREEZER_STATES[freezer.name][is_frozen])


def _request(url: str, method: str, path: str, seconds: float = _REQUEST_SECONDS) -> tuple[int, Any]:
    """Return the status and the content of the engine's response about a container."""
    is_unix = url.startswith(_UNIX)
    with closing(HTTPConnection("localhost" if is_unix else url.split("/")[2], timeout=seconds)) as connection:
        if is_unix:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(seconds)
            connection.sock.connect(url.removeprefix(_UNIX))
        connection.request(method, f"/containers/{path}")
        response = connection.getresponse()
        return response.status, json.loads(response.read() or "{}")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]), sys.argv[4:])
