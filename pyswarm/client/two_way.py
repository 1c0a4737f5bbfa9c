"""Connections to the daemon that carry data in both directions at the same time."""

import http.client
import socket
from contextlib import suppress
from io import BufferedReader
from typing import NamedTuple


class RawStream(NamedTuple):
    """A socket to write to, and a file that reads from it."""

    writer: socket.socket
    reader: BufferedReader


class Duplex:
    """A request and its response, which carry data in both directions at the same time. Both are chunked.

    One thread may send while another receives. All methods raise OSError or HTTPException if the connection breaks.
    """

    def __init__(self, sock: socket.socket, response: http.client.HTTPResponse) -> None:
        self._sock = sock
        self._response = response

    def send(self, data: bytes) -> None:
        self._sock.sendall(b"%x\r\n%b\r\n" % (len(data), data))

    def end(self) -> None:
        """Tell the other side that no more data follows."""
        self._sock.sendall(b"0\r\n\r\n")

    def receive(self, size: int) -> bytes:
        """Return at most `size` bytes; none at the end of the response."""
        return self._response.read1(size)

    def abort(self) -> None:
        """Break the connection. Calls in other threads end with an error."""
        with suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._response.close()
        self._sock.close()
