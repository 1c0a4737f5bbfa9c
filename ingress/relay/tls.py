"""TLS connections between relays, on non-blocking sockets."""

import socket
import ssl
import time
from collections.abc import Callable
from typing import NamedTuple, Protocol, cast

from core.clock import SECOND
from core.errors import InvalidArgument
from identity.model import PemBundle
from identity.tls import tls_context, verified_peer
from ingress.io.loop import READ, WRITE, Loop


class TlsSession(NamedTuple):
    connection: ssl.SSLObject
    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO


class Peer(NamedTuple):
    node_id: str
    valid_for: int
    """Nanoseconds until the node's certificate expires."""


class Tls:
    def __init__(self, bundle: PemBundle, cluster_id: str) -> None:
        """Raises InvalidArgument if `bundle` cannot be used."""
        try:
            self._client = tls_context(bundle, server_side=False)
            self._server = tls_context(bundle, server_side=True)
        except (ssl.SSLError, ValueError) as error:
            raise InvalidArgument(f"the certificate cannot be used: {error}") from None
        self._server.num_tickets = 0  # relays keep their connections, so they need no session tickets
        self._cluster_id = cluster_id

    def client(self, node_id: str) -> TlsSession:
        """Return a session that accepts only the node `node_id` as server."""
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        return TlsSession(self._client.wrap_bio(incoming, outgoing, server_hostname=node_id), incoming, outgoing)

    def server(self) -> TlsSession:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        return TlsSession(self._server.wrap_bio(incoming, outgoing, server_side=True), incoming, outgoing)

    def peer(self, connection: ssl.SSLObject) -> Peer:
        """Call this after the handshake. Raises PyswarmError unless the peer is a node of this cluster."""
        identity = verified_peer(connection, self._cluster_id)
        certificate = connection.getpeercert() or {}
        expires = ssl.cert_time_to_seconds(str(certificate["notAfter"]))
        return Peer(identity.node_id, int((expires - time.time()) * SECOND))


_RECEIVED = memoryview(bytearray(256 * 1024))
_PLAIN = memoryview(bytearray(512 * 1024))
"""All connections share these buffers. So data must be copied before the next read."""


class Owner(Protocol):
    """Handles the events of a SecureSocket."""

    def established(self, connection: ssl.SSLObject) -> None: ...

    def received(self, data: memoryview) -> int:
        """Return how many bytes were used. The next call gets the unused bytes again."""
        ...

    def writable(self) -> None:
        """Called when all earlier data has been sent."""
        ...

    def lost(self, reason: str) -> None:
        """Not called after `close`."""
        ...


class SecureSocket:
    """`sock` must be connected, non-blocking and not yet watched by the loop.

    OpenSSL encrypts into a memory buffer. So all data of a `write` is sent with one system call.
    """

    def __init__(self, loop: Loop, sock: socket.socket, session: TlsSession, owner: Owner) -> None:
        self._loop = loop
        self._sock = sock
        self._session = session
        self._owner = owner
        self._established = False
        self._closed = False
        self._unused = b""
        self._unsent = memoryview(b"")
        loop.watch(sock, READ, self)

    @property
    def can_write(self) -> bool:
        """If this is false, wait until the owner's `established` or `writable` is called."""
        return self._established and not self._unsent and not self._closed

    def start(self) -> None:
        """Start a client's handshake. A server's handshake starts when the client's first data arrives."""
        self._handshake()

    def write(self, *plain: bytes | memoryview) -> None:
        for data in plain:
            self._session.connection.write(data)
        self._send()

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._loop.discard(self._sock)

    def abort(self) -> None:
        self._fail("internal error")

    def ready(self, events: int) -> None:
        if events & WRITE:
            self._send()
            if not self._unsent and not self._closed:
                self._loop.change(self._sock, READ)
                self._owner.writable()
        if events & ~WRITE and not self._closed:
            self._receive()

    def _receive(self) -> None:
        try:
            count = self._sock.recv_into(_RECEIVED)
        except BlockingIOError:
            return
        except OSError as error:
            self._fail(str(error))
            return
        if not count:
            self._fail("closed by the other side")
            return
        self._session.incoming.write(_RECEIVED[:count])
        if not self._established:
            self._handshake()
        if self._established and not self._closed:
            self._decrypt()

    def _handshake(self) -> None:
        try:
            self._session.connection.do_handshake()
        except ssl.SSLWantReadError:
            self._send()
            return
        except ssl.SSLError as error:
            self._send()
            self._fail(_reason(error))
            return
        self._send()
        if not self._closed:
            self._established = True
            self._owner.established(self._session.connection)

    def _decrypt(self) -> None:
        end = len(self._unused)
        _PLAIN[:end] = self._unused
        incoming = self._session.incoming
        # With a buffer, `read` returns the number of bytes. The ssl module's type stubs omit this.
        read = cast(Callable[[int, memoryview], int], self._session.connection.read)
        problem = ""
        while incoming.pending and end < len(_PLAIN):
            try:
                count = read(len(_PLAIN) - end, _PLAIN[end:])
            except ssl.SSLWantReadError:
                break
            except ssl.SSLError as error:
                problem = _reason(error)
                break
            if not count:
                problem = "closed by the other side"
                break
            end += count
        used = self._owner.received(_PLAIN[:end])
        if self._closed:
            return
        self._unused = bytes(_PLAIN[used:end])
        if problem:
            self._fail(problem)

    def _send(self) -> None:
        if self._closed:
            return
        data = self._unsent or memoryview(self._session.outgoing.read())
        try:
            sent = self._sock.send(data) if data else 0
        except BlockingIOError:
            sent = 0
        except OSError as error:
            self._fail(str(error))
            return
        self._keep_unsent(data[sent:])

    def _keep_unsent(self, unsent: memoryview) -> None:
        if unsent and not self._unsent:
            self._loop.change(self._sock, READ | WRITE)
        self._unsent = unsent

    def _fail(self, reason: str) -> None:
        if not self._closed:
            self.close()
            self._owner.lost(reason)


def _reason(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate refused: {error.verify_message}"
    return error.reason or str(error)
