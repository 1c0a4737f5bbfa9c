"""Answers DNS queries of containers over TCP. Containers use TCP if a response is too long for UDP."""

import socket
import struct
from collections.abc import Callable

from core.clock import SECOND
from ingress.io.capacity import SourceCapacity
from ingress.io.loop import READ, WRITE, Loop, Timer
from ingress.io.sockets import Listener

MAX_CLIENTS = 256
MAX_CLIENTS_PER_CONTAINER = 64
IDLE_LIMIT = 10 * SECOND
"""A connection without a new query is closed after this time (ns)."""
MAX_UNANSWERED = 64
"""If a client has this number of unanswered queries, its next queries wait."""

_LENGTH = struct.Struct("!H")
_CHUNK = 4096

Respond = Callable[[str, bytes, bool, Callable[[bytes], None]], None]
"""Answers a query. The arguments are the container's address, the query, whether it arrived over TCP, and a
function that sends the response."""


class TcpListener:
    def __init__(self, loop: Loop, address: str, port: int, respond: Respond) -> None:
        """Raises OSError if the port is in use."""
        self._loop = loop
        self._respond = respond
        self._capacity = SourceCapacity(MAX_CLIENTS, MAX_CLIENTS_PER_CONTAINER)
        self._clients: set[_Client] = set()
        self._listener = Listener(loop, address, port, self._accept, self._capacity)
        try:
            self._listener.listen()
        except OSError:
            self._listener.close()
            raise

    def close(self) -> None:
        self._listener.close()
        for client in tuple(self._clients):
            client.abort()

    def _accept(self, sock: socket.socket) -> None:
        try:
            source = sock.getpeername()[0]
        except OSError:  # the client has disconnected
            sock.close()
            return
        if not self._capacity.admit(source):
            sock.close()
            return
        self._clients.add(_Client(self._loop, sock, source, self._respond, self._ended))

    def _ended(self, client: _Client) -> None:
        self._clients.discard(client)
        self._capacity.release(client.source)


class _Client:
    def __init__(
        self, loop: Loop, sock: socket.socket, source: str, respond: Respond, ended: Callable[[_Client], None]
    ) -> None:
        self.source = source
        self._loop = loop
        self._sock = sock
        self._respond = respond
        self._ended = ended
        self._received = b""
        self._unsent = b""
        self._unanswered = 0
        self._closed = False
        self._watched = READ
        self._timer: Timer = loop.call_later(IDLE_LIMIT, self.abort)
        loop.watch(sock, READ, self)

    def ready(self, events: int) -> None:
        if events & ~WRITE:
            try:
                data = self._sock.recv(_CHUNK)
            except BlockingIOError:
                return
            except OSError:
                data = b""
            if not data:
                self.abort()
                return
            self._received += data
        self._continue()

    def abort(self) -> None:
        if not self._closed:
            self._closed = True
            self._timer.cancel()
            self._loop.discard(self._sock)
            self._ended(self)

    def _continue(self) -> None:
        if self._closed:
            return
        while self._unanswered < MAX_UNANSWERED and len(self._received) >= _LENGTH.size:
            end = _LENGTH.size + _LENGTH.unpack_from(self._received)[0]
            if len(self._received) < end:
                break
            message, self._received = self._received[_LENGTH.size : end], self._received[end:]
            self._unanswered += 1
            self._timer.cancel()
            self._timer = self._loop.call_later(IDLE_LIMIT, self.abort)
            self._respond(self.source, message, True, self._send_response)
        try:
            if self._unsent:
                self._unsent = self._unsent[self._sock.send(self._unsent) :]
        except BlockingIOError:
            pass
        except OSError:
            self.abort()
            return
        wanted = (READ if self._unanswered < MAX_UNANSWERED else 0) | (WRITE if self._unsent else 0)
        if wanted != self._watched:
            self._watched = wanted
            self._loop.change(self._sock, wanted)

    def _send_response(self, message: bytes) -> None:
        self._unanswered -= 1
        self._unsent += _LENGTH.pack(len(message)) + message
        self._loop.at_end_of_turn(self._continue)
