"""Forwards DNS queries to other servers, over the transport (UDP or TCP) that the client uses."""

import os
import socket
import struct
from collections.abc import Callable, Sequence

from core.clock import SECOND
from ingress.dns.wire import NOT_IMPLEMENTED, REFUSED, SERVER_FAILURE, Query, is_response_to, response_code
from ingress.io.loop import READ, Loop, Timer
from ingress.io.sockets import Dial

# A query should end before the client's timeout of 4 or 5 seconds.
SERVER_LIMIT = 1 * SECOND
"""Time without a response after which the next server is also asked, in nanoseconds."""
ATTEMPTS = 3
"""The maximum number of requests for one query. If there are more servers than this, each server gets one request."""
AVOIDED_TIME = 30 * SECOND
"""A server that did not answer is the last choice for this number of nanoseconds."""
MAX_AVOIDED = 256
MAX_REPLY = 65535

_LENGTH = struct.Struct("!H")
_UNHELPFUL = {SERVER_FAILURE, NOT_IMPLEMENTED, REFUSED}
"""Response codes after which the next server is asked."""

Answered = Callable[[bytes | None], None]
"""Called with a server's response without its ID (the first two bytes), or with None if no server has answered."""


class Upstream:
    """Queries that are forwarded and not yet answered.

    A query that equals a pending one is not forwarded, but waits for the same response. Otherwise two DNS servers could
    forward a query to each other without end.
    """

    def __init__(self, loop: Loop, port: int) -> None:
        """`port` is the port of the DNS servers."""
        self.loop = loop
        self.port = port
        self._pending: dict[tuple[bytes, tuple[str, ...], bool], list[Answered]] = {}
        self._avoided: dict[str, int] = {}
        """The end of the AVOIDED_TIME of each server that did not answer."""

    def ask(self, message: bytes, query: Query, servers: tuple[str, ...], tcp: bool, answered: Answered) -> None:
        """Ask the servers, and call `answered` later."""
        key = (message[2:], servers, tcp)
        waiting = self._pending.get(key)
        if waiting is not None:
            waiting.append(answered)
            return
        self._pending[key] = [answered]

        def finish(reply: bytes | None) -> None:
            for waiter in self._pending.pop(key):
                waiter(reply)

        best_first = sorted(servers, key=lambda server: self._avoided.get(server, 0) > self.loop.now)
        _Lookup(self, message, query, best_first, tcp, finish)

    def avoid(self, server: str) -> None:
        if len(self._avoided) >= MAX_AVOIDED:
            self._avoided.clear()
        self._avoided[server] = self.loop.now + AVOIDED_TIME

    def prefer(self, server: str) -> None:
        self._avoided.pop(server, None)


class _Lookup:
    """Sends a query to one server after the other until a server answers."""

    def __init__(
        self, upstream: Upstream, message: bytes, query: Query, servers: Sequence[str], tcp: bool, finish: Answered
    ) -> None:
        self.upstream = upstream
        self.message = message
        self.query = query
        self._servers = servers
        self._tcp = tcp
        self._finish = finish
        self._attempts: list[_Attempt] = []
        self._failed = 0
        self._ended = False
        self._unhelpful: bytes | None = None
        """The response that the client gets if no server sends a better one."""
        self._timer: Timer | None = None
        upstream.loop.at_end_of_turn(self._ask_next)

    def replied(self, attempt: _Attempt, reply: bytes) -> None:
        self.upstream.prefer(attempt.server)
        if response_code(reply) in _UNHELPFUL:
            self._unhelpful = reply[2:]
            self._fail(attempt)
        else:
            self._end(reply[2:])

    def broken(self, attempt: _Attempt) -> None:
        """Handle a server that is not reachable."""
        if self._ended:
            return
        self.upstream.avoid(attempt.server)
        self._fail(attempt)

    def _fail(self, attempt: _Attempt) -> None:
        attempt.close()
        self._failed += 1
        if attempt is self._attempts[-1]:
            self._ask_next()

    def _ask_next(self) -> None:
        """Ask the next server. End the lookup if all servers have failed or no attempt is left."""
        if self._timer is not None:
            self._timer.cancel()
        number = len(self._attempts)
        limit = max(ATTEMPTS, len(self._servers))
        if not self._servers or (self._failed == number >= len(self._servers)) or number == limit:
            self._end(self._unhelpful)
            return
        attempt_type = _TcpAttempt if self._tcp else _UdpAttempt
        attempt = attempt_type(self, self._servers[number % len(self._servers)])
        self._attempts.append(attempt)
        self._timer = self.upstream.loop.call_later(SERVER_LIMIT, self._timed_out)
        attempt.start()

    def _timed_out(self) -> None:
        self.upstream.avoid(self._attempts[-1].server)
        self._ask_next()

    def _end(self, reply: bytes | None) -> None:
        self._ended = True
        if self._timer is not None:
            self._timer.cancel()
        for attempt in self._attempts:
            attempt.close()
        self._finish(reply)


class _Attempt:
    """A query to one server. Each attempt has its own socket and ID, which make forged responses improbable."""

    def __init__(self, lookup: _Lookup, server: str) -> None:
        self.server = server
        self._lookup = lookup
        self._loop = lookup.upstream.loop
        self._message = os.urandom(2) + lookup.message[2:]
        self._sock: socket.socket | None = None

    def start(self) -> None:
        raise NotImplementedError

    def abort(self) -> None:
        if self._sock is not None:
            self._lookup.broken(self)

    def close(self) -> None:
        if self._sock is not None:
            self._loop.discard(self._sock)
            self._sock = None

    def _received(self, reply: bytes) -> bool:
        """Hand `reply` to the lookup, or return false if it does not belong to the query."""
        if not is_response_to(reply, self._message, self._lookup.query):
            return False
        self._lookup.replied(self, reply)
        return True


class _UdpAttempt(_Attempt):
    def start(self) -> None:
        family = socket.AF_INET6 if ":" in self.server else socket.AF_INET
        try:
            self._sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            self._sock.connect((self.server, self._lookup.upstream.port))
            self._sock.send(self._message)
        except OSError:  # no route, or too many open files
            self._loop.at_end_of_turn(lambda: self._lookup.broken(self))
        else:
            self._loop.watch(self._sock, READ, self)

    def ready(self, events: int) -> None:
        if self._sock is None:
            return
        try:
            reply = self._sock.recv(MAX_REPLY)
        except BlockingIOError:
            return
        except OSError:  # the server's port is closed
            self._lookup.broken(self)
            return
        self._received(reply)


class _TcpAttempt(_Attempt):
    def __init__(self, lookup: _Lookup, server: str) -> None:
        super().__init__(lookup, server)
        self._dial: Dial | None = None
        self._reply = b""

    def start(self) -> None:
        self._dial = Dial(self._loop, self.server, self._lookup.upstream.port, self._dialled)

    def close(self) -> None:
        if self._dial is not None:
            self._dial.cancel()
        super().close()

    def ready(self, events: int) -> None:
        if self._sock is None:
            return
        try:
            data = self._sock.recv(MAX_REPLY)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._lookup.broken(self)
            return
        self._reply += data
        if len(self._reply) >= _LENGTH.size:
            end = _LENGTH.size + _LENGTH.unpack_from(self._reply)[0]
            if len(self._reply) >= end and not self._received(self._reply[_LENGTH.size : end]):
                self._lookup.broken(self)

    def _dialled(self, sock: socket.socket | None) -> None:
        if sock is None:
            self._lookup.broken(self)
            return
        self._sock = sock
        self._loop.hand_over(sock, self)
        try:
            sock.send(_LENGTH.pack(len(self._message)) + self._message)  # every query fits into the empty send buffer
        except OSError:
            self._lookup.broken(self)
        else:
            self._loop.change(sock, READ)
