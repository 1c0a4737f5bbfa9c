"""HTTP connections to Unix sockets."""

import http.client
import io
import select
import socket
from collections.abc import Buffer, Callable
from contextlib import closing, suppress
from time import monotonic

from pyswarm.common.greeting import Greeting, greeting_in

SilenceCheck = Callable[[float], bool]
"""Gets the `monotonic` time since which a socket waits. Raises an error to end the wait, or returns whether the
server has shown that it is alive."""
_CHECK_INTERVAL = 1.0


class ResponseCut(ConnectionError):
    """The connection has ended before the response was complete."""


class _WholeLines(io.BufferedReader):
    def readline(self, size: int | None = -1, /) -> bytes:
        line = super().readline(size)
        if not line.endswith(b"\n"):
            raise ResponseCut
        return line


class _Response(http.client.HTTPResponse):
    """Raises ResponseCut where the standard library accepts a cut: in the head, and in a body that is read in parts."""

    def begin(self) -> None:
        self.fp = _WholeLines(self.fp.detach())
        super().begin()

    def read1(self, n: int = -1) -> bytes:
        data = super().read1(n)
        if not data and self.length:
            raise ResponseCut
        return data


class _Socket(socket.socket):
    """Calls `check_silence`, if it is set, each second while it waits. A timeout would make the socket unusable."""

    check_silence: SilenceCheck | None = None

    def recv_into(self, buffer: Buffer, nbytes: int = 0, flags: int = 0) -> int:
        self._wait_for(select.POLLIN)
        return super().recv_into(buffer, nbytes, flags)

    def sendall(self, data: Buffer, flags: int = 0, /) -> None:
        if self.check_silence is None:
            super().sendall(data, flags)
            return
        rest = memoryview(data)
        while rest:
            self._wait_for(select.POLLOUT)
            with suppress(BlockingIOError):
                rest = rest[self.send(rest, flags | socket.MSG_DONTWAIT) :]

    def _wait_for(self, event: int) -> None:
        if self.check_silence is None:
            return
        poller = select.poll()
        poller.register(self, event)
        silent_since = monotonic()
        while not poller.poll(_CHECK_INTERVAL * 1000):
            if self.check_silence(silent_since):
                silent_since = monotonic()


class UnixConnection(http.client.HTTPConnection):
    """`timeout` is in seconds, for each operation on the socket."""

    response_class = _Response

    def __init__(self, path: str, timeout: float | None = None) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = _Socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)

    def on_silence(self, check: SilenceCheck | None) -> None:
        """Let `check` decide how long the open connection waits for the server."""
        if isinstance(self.sock, _Socket):
            self.sock.check_silence = check

    def ping(self, timeout: float | None = None) -> Greeting:
        """Wait for up to `timeout` seconds for a response. Later requests have no timeout.

        A forwarded socket accepts connections even if no server listens behind it. Raises OSError or HTTPException,
        and then closes the connection.
        """
        try:
            self._set_timeout(timeout)
            self.request("GET", "/_ping")
            response = self.getresponse()
            response.read()
            self._set_timeout(None)
        except BaseException:
            self.close()
            raise
        return greeting_in(response.headers)

    def _set_timeout(self, timeout: float | None) -> None:
        self.timeout = timeout
        if self.sock is not None:
            self.sock.settimeout(timeout)

    def is_reusable(self) -> bool:
        """Return whether a connection without a timeout is open, and has no unread data."""
        try:
            if self.sock is not None:
                self.sock.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False


def take_reusable(idle: list[UnixConnection]) -> UnixConnection | None:
    """Remove connections from `idle` until one is still open, and return it."""
    while idle:
        connection = idle.pop()
        if connection.is_reusable():
            return connection
        connection.close()
    return None


def responds(path: str, timeout: float) -> bool:
    """Return whether a server responds on a new connection within `timeout` seconds."""
    with closing(UnixConnection(path)) as connection, suppress(OSError, http.client.HTTPException):
        connection.ping(timeout)
        return True
    return False
