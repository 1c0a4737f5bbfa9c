"""Transfers of blobs between nodes, over mutual TLS on the relay's port (see worker.bulk).

A connection carries one request, one response and the blob. Threads copy the data: TLS, hashes and files release
Python's lock, and the start of a child process would add 0.4 s on each side.
"""

import asyncio
import hmac
import socket
import ssl
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import lru_cache
from typing import BinaryIO

from core.docker.images import ticket_for
from core.errors import InvalidArgument, NotFound, PermissionDenied, PyswarmError, ResourceExhausted, Unavailable
from core.linux.priority import remove_cpu_priority
from core.logs import logger
from core.model import Blob, ImageOrder, ImageSource
from identity.credentials import Credentials
from identity.tls import tls_context, verified_peer
from worker.bulk.messages import Message, failure, failure_reason, pack, unpack
from worker.bulk.port import CONNECT_LIMIT, SILENCE_LIMIT, BulkPort, Peer
from worker.images.arrivals import Arrival, Arrivals
from worker.images.store import CHUNK, BlobStore

MAX_TRANSFERS = 64
"""The most blobs that a node sends at the same time. Further nodes are told to try again."""
MAX_HANDSHAKES_PER_ADDRESS = 16
MAX_HANDSHAKES = 256
_TOPIC = "images"
"""Replaces the ticket in the preamble. The real ticket is in the request, because it depends on the certificate."""
_LONGEST_LINE = 4096
_PART = 32 * 1024
"""The bytes of one read or write. A TLS socket's timeout applies to a whole write, and progress grows per read."""

log = logger("worker.images")
_context = lru_cache(maxsize=2)(tls_context)


class Busy(Unavailable):
    """The source sends as many blobs as it may."""


class Peers:
    """Fetches blobs from other nodes, and serves them. `held` returns the order of an image id that this node holds."""

    def __init__(
        self,
        credentials: Credentials,
        port: BulkPort,
        store: BlobStore,
        arrivals: Arrivals,
        held: Callable[[str], ImageOrder | None],
    ) -> None:
        self._credentials = credentials
        self._port = port
        self._store = store
        self._held = held
        self._arrivals = arrivals
        self._threads = ThreadPoolExecutor(2 * MAX_TRANSFERS, "blobs", _lower_priority)
        self._handshakes: Counter[str] = Counter()
        self._transfers = 0

    async def fetch(self, source: ImageSource, order: ImageOrder, blob: Blob) -> None:
        """Store the blob. Raises ResourceExhausted if this node's disk is full, and else Unavailable."""
        peer = Peer(source.node_id, source.addr, _TOPIC)
        request = {"image": order.image_id, "ticket": order.ticket, "digest": blob.digest}
        with self._secured(await self._port.connect(peer), source.node_id) as sock:
            try:
                if await self._handshake(sock) != source.node_id:
                    raise PermissionDenied("it has the certificate of another node")
                with self._arrivals.of(blob.digest) as arrival:
                    await self._in_thread(sock, lambda: self._download(sock, request, blob, arrival))
            except Busy, ResourceExhausted:
                raise
            except PyswarmError as error:
                raise Unavailable(f"{self._port.describe(peer)}: {error.message}") from None
            except (OSError, ValueError) as error:
                raise Unavailable(f"{self._port.describe(peer)}: {failure_reason(error)}") from None

    async def serve(self) -> None:
        """Serve other nodes until cancelled."""
        with self._port.expect(Peer("", "", _TOPIC)) as sockets:
            async with asyncio.TaskGroup() as group:
                while True:
                    group.create_task(self._serve(await sockets.get()))

    def close(self) -> None:
        self._threads.shutdown(wait=False)

    async def _serve(self, plain: socket.socket) -> None:
        address = ""
        try:
            with plain:
                address = plain.getpeername()[0]
                with self._secured(plain, None) as sock:
                    await self._respond(sock, await self._authenticate(sock, address))
        except (PyswarmError, OSError, ValueError) as error:
            log.info("a blob was not sent", address=address, reason=str(error) or failure_reason(error))

    async def _authenticate(self, sock: ssl.SSLSocket, address: str) -> str:
        if self._handshakes[address] >= MAX_HANDSHAKES_PER_ADDRESS or self._handshakes.total() >= MAX_HANDSHAKES:
            raise ResourceExhausted("too many connections are not authenticated yet")
        self._handshakes[address] += 1
        try:
            return await self._handshake(sock)
        finally:
            self._handshakes -= Counter([address])

    async def _respond(self, sock: ssl.SSLSocket, node_id: str) -> None:
        if self._transfers >= MAX_TRANSFERS:
            await self._in_thread(sock, lambda: _refuse_as_busy(sock))
            return
        self._transfers += 1
        try:
            await self._in_thread(sock, lambda: self._upload(sock, node_id))
        finally:
            self._transfers -= 1

    def _download(self, sock: ssl.SSLSocket, request: Message, blob: Blob, arrival: Arrival) -> None:
        sock.sendall(pack(request))
        with sock.makefile("rb") as stream:
            if not (line := stream.readline(_LONGEST_LINE)):
                raise ConnectionResetError
            if unpack(line).get("is_busy"):
                raise Busy("all holders of the image are busy")
            with self._store.writer(blob.digest, blob.size) as writer:
                writer.check_space(blob.size)
                for start in range(0, blob.size, CHUNK):
                    writer.write(_read_counted(stream, min(CHUNK, blob.size - start), arrival))
                writer.commit()

    def _upload(self, sock: ssl.SSLSocket, node_id: str) -> None:
        try:
            digest = self._permitted_digest(_read_request(sock), node_id)
        except PyswarmError as error:
            sock.sendall(pack(failure(error)))
            raise
        sock.sendall(pack({}))
        for chunk in self._store.chunks(digest):
            for start in range(0, len(chunk), _PART):
                sock.sendall(chunk[start : start + _PART])

    def _permitted_digest(self, request: Message, node_id: str) -> str:
        order, digest = self._held(str(request.get("image"))), str(request.get("digest"))
        if order is None:
            raise NotFound("it does not hold the image")
        if not hmac.compare_digest(str(request.get("ticket")).encode(), ticket_for(order.key, node_id).encode()):
            raise PermissionDenied(f"node {node_id} has no ticket for the image")
        if all(blob.digest != digest for blob in order.blobs):
            raise PermissionDenied("the blob does not belong to the image")
        if not self._store.has(digest):
            raise NotFound("it lacks the blob")
        return digest

    def _secured(self, sock: socket.socket, server: str | None) -> ssl.SSLSocket:
        """Return a TLS socket that replaces `sock`. `server` is the peer's node id, or None on the server."""
        with sock:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            context = _context(self._credentials.bundle, server is None)
            return context.wrap_socket(sock, server is None, do_handshake_on_connect=False, server_hostname=server)

    async def _handshake(self, sock: ssl.SSLSocket) -> str:
        """Return the peer's node id. This needs no thread, so connections without a certificate cannot use them up."""
        async with asyncio.timeout(CONNECT_LIMIT * self._credentials.timeout_factor):
            while True:
                try:
                    with _clearing_tls_errors():
                        sock.do_handshake()
                except ssl.SSLWantReadError:
                    await _ready(sock, to_write=False)
                except ssl.SSLWantWriteError:
                    await _ready(sock, to_write=True)
                else:
                    return verified_peer(sock, self._credentials.identity.cluster_id).node_id

    async def _in_thread(self, sock: ssl.SSLSocket, work: Callable[[], None]) -> None:
        """Run `work`. If this call is cancelled, break the connection and wait for the end of `work`."""
        sock.settimeout(SILENCE_LIMIT * self._credentials.timeout_factor)

        def run() -> None:
            with _clearing_tls_errors():
                work()

        done = asyncio.get_running_loop().run_in_executor(self._threads, run)
        try:
            await asyncio.wait([done])
        except asyncio.CancelledError:
            with suppress(OSError):
                socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket.shutdown would go on without encryption
            await asyncio.gather(done, return_exceptions=True)
            raise
        done.result()


@contextmanager
def _clearing_tls_errors() -> Iterator[None]:
    """Empty this thread's OpenSSL error queue if a system call fails in the block.

    With OpenSSL 3.4 or later, Python leaves the error in the queue, and raises it again for the thread's other
    connections (https://github.com/python/cpython/issues/148594).
    """
    try:
        yield
    except ssl.SSLError:  # Python has emptied the queue
        raise
    except OSError:
        with suppress(ssl.SSLError):  # Python has no call for this, but empties the queue for each SSLError
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers("none")
        raise


def _read_counted(stream: BinaryIO, size: int, arrival: Arrival) -> bytes:
    """Return exactly `size` bytes. Raises ConnectionResetError if the stream ends before."""
    parts = []
    while size:
        part = stream.read(min(size, _PART))
        if not part:
            raise ConnectionResetError
        parts.append(part)
        arrival.received += len(part)
        size -= len(part)
    return b"".join(parts)


def _read_request(sock: ssl.SSLSocket) -> Message:
    with sock.makefile("rb") as stream:
        line = stream.readline(_LONGEST_LINE)
    try:
        return dict(unpack(line))
    except ValueError, TypeError, KeyError:
        raise InvalidArgument("the request is malformed") from None


def _refuse_as_busy(sock: ssl.SSLSocket) -> None:
    _read_request(sock)  # unread data would reset the connection
    sock.sendall(pack({"is_busy": True}))


async def _ready(sock: socket.socket, to_write: bool) -> None:
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    add, remove = (loop.add_writer, loop.remove_writer) if to_write else (loop.add_reader, loop.remove_reader)
    add(sock.fileno(), ready.set)
    try:
        await ready.wait()
    finally:
        remove(sock.fileno())


def _lower_priority() -> None:
    """Give this thread normal priority. With the daemon's, a copy would slow down containers and delay heartbeats."""
    remove_cpu_priority(threading.get_native_id())
