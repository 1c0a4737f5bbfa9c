"""Sends this process's standard input to a command in a container."""

import errno
import fcntl
import os
import select
import socket
import stat
import termios
import threading
from contextlib import suppress

from core.docker.log_frames import STDIN, framed
from pyswarm.client.errors import OperationFailed

_CHUNK = 64 << 10


class InputSender:
    """With `is_framed`, an empty frame marks the end. Each part first takes a place in `window`, if there is one."""

    def __init__(self, writer: socket.socket, is_framed: bool, window: threading.Semaphore | None = None) -> None:
        self._writer = writer
        self._is_framed = is_framed
        self._window = window
        self._failure: OSError | None = None

    def start(self) -> None:
        """Send the input and its end in a thread. If the input cannot be read, cut the connection."""
        threading.Thread(target=self._send_all, daemon=True).start()

    def end(self) -> None:
        with suppress(OSError):  # the command has ended
            if self._is_framed:
                self._writer.sendall(framed(STDIN, b""))
            else:
                self._writer.shutdown(socket.SHUT_WR)

    def check(self) -> None:
        """Raise OperationFailed if the input could not be read."""
        if self._failure is not None:
            raise OperationFailed(f"cannot read standard input: {self._failure.strerror}")

    def _send_all(self) -> None:
        with suppress(OSError):  # the reader of the output reports the reason
            while data := self._next_part():
                self._writer.sendall(framed(STDIN, data) if self._is_framed else data)
            self.end()

    def _next_part(self) -> bytes:
        if self._window is not None:
            self._window.acquire()
        try:
            return _read()
        except OSError as error:
            self._failure = error
            self._writer.shutdown(socket.SHUT_RDWR)
            raise


def is_redirected() -> bool:
    """Return whether standard input is a file, pipe or socket, and not a terminal or /dev/null."""
    try:
        return not stat.S_ISCHR(os.fstat(STDIN).st_mode)
    except OSError:  # it is closed
        return False


def has_unread_input() -> bool:
    """Return whether standard input is a file or pipe with data. Nothing is read."""
    try:
        return not os.isatty(STDIN) and any(fcntl.ioctl(STDIN, termios.FIONREAD, bytes(4)))
    except OSError:  # it is closed, or a device such as /dev/null
        return False


def _read() -> bytes:
    while True:
        try:
            return os.read(STDIN, _CHUNK)
        except BlockingIOError:  # another process has made the pipe non-blocking
            select.select([STDIN], [], [])
        except OSError as error:
            if error.errno == errno.EBADF:  # there is no input, as under `nohup`
                return b""
            raise
