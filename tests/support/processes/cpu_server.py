"""A server for tasks that uses CPU time on request. `tests/e2e/workloads/cpu_load.py` starts it.

A client sends a number of seconds, and the server closes the connection once it has used that much CPU time. With the
variable `BUSY_START`, the server first uses half a CPU for this number of seconds.
"""

import os
import signal
import socket
import time
from contextlib import suppress


def burn(seconds):
    end = time.process_time() + seconds
    while time.process_time() < end:
        pass


def main():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    busy_until = time.monotonic() + float(os.environ.get("BUSY_START", "0"))
    while time.monotonic() < busy_until:
        burn(0.05)
        time.sleep(0.05)
    with socket.create_server(("", 80)) as server:
        while True:
            connection, _ = server.accept()
            with connection, suppress(OSError, ValueError):  # the check of readiness sends HTTP
                connection.settimeout(1)
                burn(float(connection.recv(100) or 0))


if __name__ == "__main__":
    main()
