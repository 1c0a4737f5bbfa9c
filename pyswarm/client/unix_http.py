"""HTTP connections to Unix sockets."""

import http.client
import io
import socket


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


class UnixConnection(http.client.HTTPConnection):
    """`timeout` is in seconds, for each operation on the socket."""

    response_class = _Response

    def __init__(self, path: str, timeout: float | None = None) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)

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


def pinged(path: str, timeout: float | None = None) -> UnixConnection | None:
    """Return a connection on which a server has responded within `timeout` seconds, or None.

    A forwarded socket accepts connections even if no server listens behind it. Later requests have no timeout.
    """
    connection = UnixConnection(path, timeout)
    try:
        connection.request("GET", "/_ping")
        connection.getresponse().read()
    except (OSError, http.client.HTTPException):
        connection.close()
        return None
    connection.timeout = None
    if connection.sock is not None:
        connection.sock.settimeout(None)
    return connection
