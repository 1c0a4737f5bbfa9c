"""Receives the DNS queries of containers on the gateway address of each network."""

import errno
import socket
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from functools import partial
from ipaddress import ip_address

from core.clock import SECOND
from ingress.dns.namespace import ServerNamespace
from ingress.dns.tcp import TcpListener
from ingress.io.loop import READ, Loop

BIND_RETRY = 1 * SECOND
MAX_READS = 64
"""The maximum number of queries that one socket reads in a turn of the loop."""
MAX_QUERY = 4096
RECEIVE_BUFFER = 1024 * 1024

Errors = Mapping[str, str]
"""The reasons why containers cannot look up names. The keys are network IDs."""
Respond = Callable[[bytes], None]


class Gateways:
    """The sockets of all networks. They are in a ServerNamespace, except for loopback addresses, which no link reaches.

    `respond` is called for each query with the container's address, the query, whether it arrived over TCP, and a
    function that sends the response. If a socket cannot be bound, it is tried again later. If a retry changes
    `errors`, `changed` is called with the new `errors`.
    """

    def __init__(
        self,
        loop: Loop,
        port: int,
        respond: Callable[[str, bytes, bool, Respond], None],
        changed: Callable[[Errors], None],
    ) -> None:
        self.errors: Errors = {}
        self._loop = loop
        self._port = port
        self._respond = respond
        self._changed = changed
        self._gateways: dict[str, _Gateway] = {}
        self._namespace = ServerNamespace()
        self._retrying = False

    def listen(self, addresses: Mapping[str, str]) -> None:
        """Listen on exactly `addresses`. The keys are network IDs."""
        for network_id, gateway in tuple(self._gateways.items()):
            if addresses.get(network_id) != gateway.address:
                self._gateways.pop(network_id).close()
        for network_id, address in addresses.items():
            if network_id not in self._gateways:
                self._gateways[network_id] = _Gateway(self._loop, address, self._respond)
        self._bind()

    def close(self) -> None:
        self.listen({})
        self._namespace.close()

    def _bind(self) -> None:
        errors = {}
        for network_id, gateway in self._gateways.items():
            try:
                if not gateway.is_loopback:
                    self._namespace.connect()
                if not gateway.is_bound:
                    with nullcontext() if gateway.is_loopback else self._namespace.entered():
                        gateway.bind(self._port)
            except OSError as problem:
                taken = problem.errno == errno.EADDRINUSE
                cause = "another program uses this port; stop that program" if taken else problem.strerror
                errors[network_id] = (
                    f"containers cannot look up names at {gateway.address} port {self._port} of this node: {cause}"
                )
        self.errors = errors
        if errors and not self._retrying:
            self._retrying = True
            self._loop.call_later(BIND_RETRY, self._bind_again)

    def _bind_again(self) -> None:
        self._retrying = False
        before = self.errors
        self._bind()
        if self.errors != before:
            self._changed(self.errors)


class _Gateway:
    """The sockets on the gateway address of one network."""

    def __init__(self, loop: Loop, address: str, respond: Callable[[str, bytes, bool, Respond], None]) -> None:
        self.address = address
        self.is_loopback = ip_address(address).is_loopback
        self._loop = loop
        self._respond = respond
        self._sock: socket.socket | None = None
        self._clients: TcpListener | None = None

    @property
    def is_bound(self) -> bool:
        return self._sock is not None

    def bind(self, port: int) -> None:
        """Raises OSError if the port is in use."""
        if self._clients is None:
            self._clients = TcpListener(self._loop, self.address, port, self._respond)
        if self._sock is None:
            self._sock = _bound_socket(self.address, port)
            self._loop.watch(self._sock, READ, self)

    def ready(self, events: int) -> None:
        for _ in range(MAX_READS):
            if self._sock is None:
                return
            try:
                message, address = self._sock.recvfrom(MAX_QUERY)
            except OSError:  # no more queries, or no memory
                return
            self._respond(address[0], message, False, partial(self._send, address))

    def abort(self) -> None:
        """Keep the socket open, because an exception in `ready` concerns only one query."""

    def close(self) -> None:
        if self._clients is not None:
            self._clients.close()
            self._clients = None
        if self._sock is not None:
            self._loop.discard(self._sock)
            self._sock = None

    def _send(self, address: tuple[str, int], message: bytes) -> None:
        if self._sock is not None:
            try:
                self._sock.sendto(message, address)
            except OSError:  # the container has ended, or the socket's buffer is full
                return


def _bound_socket(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    # SO_REUSEADDR is not set, because it would let two programs bind the same UDP port.
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
        sock.bind((address, port))
    except OSError:
        sock.close()
        raise
    return sock
