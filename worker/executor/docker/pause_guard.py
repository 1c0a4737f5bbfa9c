"""A process that pauses containers, and resumes them at a signal, at the end of its input, or after a time.

The containers so resume even if the daemon is killed. This process also makes the requests to pause, because a request
of a killed daemon could take effect after the resumption. The file imports only the standard library, to start quickly.

Arguments: the engine's URL, the folder for the records, the longest pause in seconds, and the containers' ids.
Output: the line `paused`, or a line with an error.
"""

import json
import os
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

PAUSED = "paused"
_UNIX = "unix://"
_REQUEST_SECONDS = 60.0
_ATTEMPTS = 30


def main(url: str, records: Path, seconds: float, containers: Sequence[str]) -> None:
    """Pause and resume the containers. Each has a file in `records` while it may be paused by this process."""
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
        for container in containers:
            _resume(url, records / container)


def _pause(url: str, record: Path) -> None:
    record.touch()
    status, message = _post(url, f"/containers/{record.name}/pause")
    if status in (HTTPStatus.CONFLICT, HTTPStatus.NOT_FOUND):  # a user has paused it, or it has ended
        record.unlink()
    elif status != HTTPStatus.NO_CONTENT:
        raise OSError(message)


def _resume(url: str, record: Path) -> None:
    for _ in range(_ATTEMPTS):
        try:
            if record.exists():
                _post(url, f"/containers/{record.name}/unpause")
                record.unlink(missing_ok=True)
            return
        except (OSError, HTTPException):  # the engine may be restarting
            time.sleep(1)


def _post(url: str, path: str) -> tuple[int, str]:
    """Return the answer's status and the engine's message."""
    is_unix = url.startswith(_UNIX)
    with closing(HTTPConnection("localhost" if is_unix else url.split("/")[2], timeout=_REQUEST_SECONDS)) as connection:
        if is_unix:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(_REQUEST_SECONDS)
            connection.sock.connect(url.removeprefix(_UNIX))
        connection.request("POST", path)
        response = connection.getresponse()
        return response.status, json.loads(response.read() or "{}").get("message", "")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]), sys.argv[4:])
