"""TCP sockets of the relay."""

import errno
import os
import socket
import struct
from collections.abc import Callable, Sequence

from core.clock import MILLISECOND, SECOND
from core.host_addresses import ANY_IPV4, ANY_IPV6
from core.transport.bulk import new_socket
from ingress.io.capacity import Capacity
from ingress.io.loop import BROKEN, READ, WRITE, Loop

_IP_FREEBIND = 15
_IPV6_FREEBIND = 78
"""Python's socket module lacks these options of Linux."""
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)


def tune_for_clients(sock: socket.socket) -> None:
    """Set options that accepted connections inherit. The connections detect unreachable clients within two minutes."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _keep_alive(sock, idle=60, interval=15, count=4)


def tune_for_relays(sock: socket.socket) -> None:
    """A connection between relays fails after ten seconds without a response."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _keep_alive(sock, idle=4, interval=2, count=3)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 10_000)


def reset_on_close(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)


def bind_early(sock: socket.socket) -> None:
    """Permit `sock` to bind an address that this node does not have yet."""
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_FREEBIND, 1)
    else:
        sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)


def _keep_alive(sock: socket.socket, idle: int, interval: int, count: int) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, interval)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, count)


DIAL_LIMIT = 2 * SECOND

Dialled = Callable[[socket.socket | None], None]
"""Called with the connected socket, or with None if connecting failed. The loop watches the socket for WRITE."""


class Dial:
    """A non-blocking attempt to connect. It calls `done` once, and never from the constructor."""

    def __init__(self, loop: Loop, address: str, port: int, done: Dialled, is_overlay: bool = False) -> None:
        self._loop = loop
        self._done: Dialled | None = done
        self._timer = loop.call_later(DIAL_LIMIT, self._fail)
        self._sock: socket.socket | None = None
        try:
            self._sock = _connecting(address, port, is_overlay)
        except OSError:  # invalid address, no route, or too many open files
            loop.at_end_of_turn(self._fail)
        else:
            loop.watch(self._sock, WRITE, self)

    def ready(self, events: int) -> None:
        if events & BROKEN:
            self._fail()
        else:
            self._timer.cancel()
            self._finish(self._sock)

    def abort(self) -> None:
        self._fail()

    def cancel(self) -> None:
        """Prevent the call of `done`."""
        if self._done is not None:
            self._done = None
            self._release()

    def _fail(self) -> None:
        self._release()
        self._finish(None)

    def _release(self) -> None:
        self._timer.cancel()
        if self._sock is not None:
            self._loop.discard(self._sock)

    def _finish(self, sock: socket.socket | None) -> None:
        done, self._done = self._done, None
        if done is not None:
            done(sock)


def _connecting(address: str, port: int, is_overlay: bool) -> socket.socket:
    """Raises OSError if connecting fails immediately."""
    sock = new_socket(address, is_overlay)
    try:
        result = sock.connect_ex((address, port))
        if result not in (0, errno.EINPROGRESS):
            raise OSError(result, os.strerror(result))
    except OSError:
        sock.close()
        raise
    return sock


InheritedSockets = dict[tuple[str, int], socket.socket]
"""Listening sockets of the previous relay, by address and port. An empty address means all addresses."""


def inherited_sockets(files: Sequence[int]) -> InheritedSockets:
    found: InheritedSockets = {}
    for file in files:
        sock = socket.socket(fileno=file)
        sock.setblocking(False)
        address, port, *_ = sock.getsockname()
        found["" if _has_all_addresses(sock, address) else address, port] = sock
    return found


def _has_all_addresses(sock: socket.socket, address: str) -> bool:
    if address == ANY_IPV6:
        return not sock.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
    return address == ANY_IPV4 and not socket.has_dualstack_ipv6()


BACKLOG = 1024
MAX_ACCEPTS = 64
"""The maximum number of connections accepted in one turn of the loop."""
ACCEPT_PAUSE = 50 * MILLISECOND
"""If the capacity is exhausted, the listener pauses for this time. Meanwhile, new clients wait in the backlog."""


class Listener:
    """Accepts connections while `capacity` is not full, and passes their sockets to `accept`.

    `accept` must call `capacity.take`. The constructor binds the port, and `listen` begins to accept connections.
    """

    def __init__(
        self,
        loop: Loop,
        address: str,
        port: int,
        accept: Callable[[socket.socket], None],
        capacity: Capacity,
        early: bool = False,
        inherited: socket.socket | None = None,
    ) -> None:
        """Bind the port, on all addresses if `address` is empty. Raises OSError if the port is in use.

        If `early` is true, this node need not have the address yet. `inherited` is a socket that already listens on the
        port.
        """
        self._loop = loop
        self._accept = accept
        self._capacity = capacity
        self._sock = inherited or _listening_socket(address, port, early)
        self._listening = False
        self._closed = False
        self._watched = False
        if inherited is not None:
            self.listen()

    def listen(self) -> None:
        """Accept connections.

        Raises OSError if another program already listens on the port. With SO_REUSEADDR, two programs can bind a port,
        but only one can listen on it.
        """
        if not self._listening:
            self._sock.listen(BACKLOG)
            self._listening = True
            self._resume()

    def refuse(self) -> None:
        """Refuse connections, but keep the port reserved."""
        if self._listening:
            self._listening = False
            self._pause()
            self._sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._closed = True
        self._pause()
        self._sock.close()

    def ready(self, events: int) -> None:
        for _ in range(MAX_ACCEPTS):
            if self._capacity.full:
                break
            try:
                sock, _ = self._sock.accept()
            except BlockingIOError:
                return
            except ConnectionError:
                continue  # the client has disconnected
            except OSError:
                break  # too many open files, or no memory
            sock.setblocking(False)
            self._accept(sock)
        else:
            return
        self._pause()
        self._loop.call_later(ACCEPT_PAUSE, self._resume)

    def abort(self) -> None:
        """Keep listening after an exception in `ready`, because the exception concerns only one connection."""

    def _pause(self) -> None:
        if self._watched:
            self._watched = False
            self._loop.unwatch(self._sock)

    def _resume(self) -> None:
        if self._listening and not self._closed and not self._watched:
            self._watched = True
            self._loop.watch(self._sock, READ, self)


def _listening_socket(address: str, port: int, early: bool) -> socket.socket:
    sock = _any_address(port) if not address else _one_address(address, port, early)
    sock.setblocking(False)
    tune_for_clients(sock)
    return sock


def _any_address(port: int) -> socket.socket:
    try:
        sock = socket.socket(socket.AF_INET6)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    except OSError:
        return _one_address(ANY_IPV4, port)  # a kernel without IPv6
    return _bind(sock, ANY_IPV6, port)


def _one_address(address: str, port: int, early: bool = False) -> socket.socket:
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    if address == ANY_IPV6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    if early:
        bind_early(sock)
    return _bind(sock, address, port)


def _bind(sock: socket.socket, address: str, port: int) -> socket.socket:
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((address, port))
    except OSError:
        sock.close()
        raise
    return sock
