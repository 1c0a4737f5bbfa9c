"""Tells connections of other relays from connections for bulk data, which use the same port."""

import socket
from array import array
from collections.abc import Callable

from core.transport import bulk
from ingress.io.loop import READ, Loop
from ingress.relay.mux import HANDSHAKE_LIMIT

Arrived = Callable[[socket.socket | None, bool], None]
"""Called with the socket of another relay, or with None and whether the connection was refused."""


class PreambleReader:
    """Waits for a connection's first bytes, and passes a connection for bulk data to the daemon. Calls `done` once."""

    def __init__(self, loop: Loop, sock: socket.socket, bulk_socket: str, done: Arrived) -> None:
        self._loop = loop
        self._sock = sock
        self._bulk_socket = bulk_socket
        self._done: Arrived | None = done
        self._preamble = b""
        self._timer = loop.call_later(HANDSHAKE_LIMIT, self.abort)
        loop.watch(sock, READ, self)

    def ready(self, events: int) -> None:
        try:
            self._read()
        except BlockingIOError:
            return
        except OSError:  # the peer has disconnected
            self.abort()

    def abort(self) -> None:
        self._finish(None, is_refused=True)

    def _read(self) -> None:
        if not self._preamble and self._sock.recv(1, socket.MSG_PEEK) != bulk.PREFIX[:1]:
            self._finish(self._sock)
            return
        data = self._sock.recv(bulk.PREAMBLE_SIZE - len(self._preamble))
        self._preamble += data
        if not data and self._preamble == bulk.PROBE:
            self._finish(None)
        elif not data or not bulk.PREFIX.startswith(self._preamble[: len(bulk.PREFIX)]):
            self.abort()
        elif len(self._preamble) == bulk.PREAMBLE_SIZE:
            self._finish(None, is_refused=not self._pass_on())

    def _pass_on(self) -> bool:
        rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array("i", [self._sock.fileno()]))
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as daemon:
                daemon.sendmsg([self._preamble], [rights], 0, self._bulk_socket)
        except OSError:  # the daemon expects no data
            return False
        return True

    def _finish(self, sock: socket.socket | None, is_refused: bool = False) -> None:
        done, self._done = self._done, None
        if done is not None:
            self._timer.cancel()
            # Closing is not enough: epoll would go on reporting a socket that the daemon has open.
            self._loop.unwatch(self._sock)
            if sock is None:
                self._loop.discard(self._sock)
            done(sock, is_refused)
