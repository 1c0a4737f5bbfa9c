"""The daemon's part of connections for bulk data: it opens and accepts them, and passes them to child processes."""

import asyncio
import hashlib
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from core.errors import Unavailable
from core.ports import RELAY_PORT
from core.transport import bulk, relay_port
from identity.credentials import Credentials
from worker.bulk import children
from worker.bulk.messages import Message

CONNECT_LIMIT = 10.0
SILENCE_LIMIT = 25.0
"""Seconds without any data from the peer after which a connection fails."""
MAX_WAITING = 32
"""The most connections that may wait for one receiver."""


@dataclass(frozen=True, slots=True)
class Peer:
    node_id: str
    address: str
    ticket: str = field(repr=False)
    """A secret from the leader, which both nodes of a transfer get."""


class BulkPort:
    def __init__(self, credentials: Credentials, relay_socket: Path, port: int = RELAY_PORT) -> None:
        self._credentials = credentials
        self._path = Path(bulk.socket_path(relay_socket))
        self._port = port
        self._listener: socket.socket | None = None
        self._expected: dict[bytes, asyncio.Queue[socket.socket]] = {}

    async def send(self, peer: Peer, module: str, request: Message, calls: children.Calls) -> None:
        """Connect to the peer, and run `module` in a child process. Raises PyswarmError.

        The child gets its connection from `worker.bulk.connection.connected`.
        """
        with await self.connect(peer) as sock:
            await self._run(sock, peer, module, request, calls, is_server=False)

    async def receive(
        self, sock: socket.socket, peer: Peer, module: str, request: Message, calls: children.Calls
    ) -> None:
        """Do the same as `send` with a socket from `expect`, and close the socket."""
        with sock:
            await self._run(sock, peer, module, request, calls, is_server=True)

    @contextmanager
    def expect(self, peer: Peer) -> Iterator[asyncio.Queue[socket.socket]]:
        """Accept connections that name the peer's ticket. They are not authenticated yet. Raises Unavailable."""
        if self._listener is None:
            self._listener = self._listen()
        preamble = _preamble(peer.ticket)
        sockets = self._expected[preamble] = asyncio.Queue(MAX_WAITING)
        try:
            yield sockets
        finally:
            if self._expected.get(preamble) is sockets:
                del self._expected[preamble]
            while not sockets.empty():
                sockets.get_nowait().close()
            if not self._expected:
                self._close()

    async def _run(
        self, sock: socket.socket, peer: Peer, module: str, request: Message, calls: children.Calls, is_server: bool
    ) -> None:
        bundle = self._credentials.bundle
        settings = {
            "is_server": is_server,
            "pem": [part.decode() for part in (bundle.key, bundle.certificate, bundle.root)],
            "cluster_id": self._credentials.identity.cluster_id,
            "peer_id": peer.node_id,
            "ticket": peer.ticket,
            "peer": self.describe(peer),
            "silence_limit": SILENCE_LIMIT * self._credentials.timeout_factor,
        }
        await children.run(module, {**request, "connection": settings}, calls, sock)

    def describe(self, peer: Peer) -> str:
        return f"node {peer.node_id} ({peer.address}, TCP port {self._port})"

    async def connect(self, peer: Peer) -> socket.socket:
        """Return a connection that has reached the peer's relay, without TLS. Raises Unavailable."""
        try:
            async with asyncio.timeout(CONNECT_LIMIT * self._credentials.timeout_factor):
                with await relay_port.connect(peer.node_id, peer.address, self._port) as sock:
                    _prefer_bbr(sock)
                    await asyncio.get_running_loop().sock_sendall(sock, _preamble(peer.ticket))
                    return sock.dup()
        except OSError as error:
            raise Unavailable(
                f"cannot connect to {self.describe(peer)}: {error.strerror or 'no answer'}. Check that the node runs, "
                "and that no firewall blocks the port. A node behind a NAT needs encrypted networks"
            ) from None

    def _listen(self) -> socket.socket:
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            self._path.unlink(missing_ok=True)
            listener.bind(str(self._path))
            self._path.chmod(0o600)
        except OSError as error:
            listener.close()
            raise Unavailable(f"cannot create the socket {self._path}: {error.strerror}") from None
        asyncio.get_running_loop().add_reader(listener.fileno(), self._accept, listener)
        return listener

    def _close(self) -> None:
        if self._listener is not None:
            asyncio.get_running_loop().remove_reader(self._listener.fileno())
            self._listener.close()
            self._listener = None
            self._path.unlink(missing_ok=True)

    def _accept(self, listener: socket.socket) -> None:
        """Take a connection from the relay, which has read the preamble."""
        with suppress(BlockingIOError):
            preamble, files, _, _ = socket.recv_fds(listener, bulk.PREAMBLE_SIZE, 1)
            for file in files:
                sock = socket.socket(fileno=file)
                sock.set_inheritable(False)
                _prefer_bbr(sock)
                try:
                    self._expected[preamble].put_nowait(sock)
                except KeyError, asyncio.QueueFull:
                    sock.close()


def _prefer_bbr(sock: socket.socket) -> None:
    """Send with BBR if the kernel offers it.

    CUBIC and Reno fill the queue of a line until it overflows. On a thin line that takes seconds to drain, and the
    node's session with the leader breaks.
    """
    with suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"bbr")


def _preamble(ticket: str) -> bytes:
    """Return the first bytes of a connection. They are not encrypted, so they contain only a digest of the ticket."""
    return (bulk.PREFIX + hashlib.sha256(ticket.encode()).hexdigest().encode())[: bulk.PREAMBLE_SIZE]
