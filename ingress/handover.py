"""Duplicates the listening sockets of a relay, so that a new relay can accept the connections to the same ports.

A listening socket stays open until its last duplicate is closed. New connections wait until a relay accepts them.
"""

import errno
import os
import socket
from contextlib import suppress
from pathlib import Path

from core.linux import pidfds


def listening_sockets(pid: int) -> list[socket.socket]:
    """Return duplicates of the TCP sockets on which the process listens. Raises OSError if the kernel refuses."""
    found: list[socket.socket] = []
    process = pidfds.open_process(pid)
    try:
        for file in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # the process has closed the file
                if os.readlink(file).startswith("socket:"):
                    sock = _duplicate(process, int(file.name))
                    if _listens(sock):
                        found.append(sock)
                    else:
                        sock.close()
    except OSError:
        for sock in found:
            sock.close()
        raise
    finally:
        os.close(process)
    return found


def _duplicate(process: int, file: int) -> socket.socket:
    """Raises FileNotFoundError if the process has closed the file, and another OSError if the kernel refuses."""
    try:
        duplicate = pidfds.duplicate_file(process, file)
    except OSError as error:
        if error.errno == errno.EBADF:
            raise FileNotFoundError(*error.args) from None
        raise
    return socket.socket(fileno=duplicate)


def _listens(sock: socket.socket) -> bool:
    internet = sock.family in (socket.AF_INET, socket.AF_INET6)
    return internet and bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
