"""A child process's connection to its peer. It carries messages, and the streams of programs such as rsync."""

import asyncio
import hmac
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from core.errors import PermissionDenied, PyswarmError, Unavailable
from identity.model import PemBundle
from identity.tls import tls_context, verified_peer
from worker.bulk.children import CONNECTION
from worker.bulk.messages import Message, failure, failure_reason, pack, unpack

PINGS = 10
"""The number of pings that are sent within the silence limit. TCP alone would not notice a peer that hangs."""
HANDSHAKE_LIMIT = 0.4
"""The time for the TLS handshake, as a share of the silence limit."""
_CHUNK = 256 * 1024
_HEAD = struct.Struct("!BI")
_PING, _MESSAGE, _DATA, _END = range(4)


class Connection:
    """`receive` and `forward` raise Unavailable if the connection fails, or else the peer's error if it has one."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: str, limit: float) -> None:
        self._reader = reader
        self._writer = writer
        self._peer = peer
        self._limit = limit
        self._frames: asyncio.Queue[tuple[int, bytes] | Unavailable] = asyncio.Queue(4)
        self._tasks = (asyncio.create_task(self._read_frames()), asyncio.create_task(self._ping()))

    def send(self, message: Message) -> None:
        self._write(_MESSAGE, pack(message))

    async def receive(self) -> Message:
        kind, data = await self._next()
        if kind != _MESSAGE:
            raise Unavailable(f"{self._peer} has sent unexpected data")
        return unpack(data)

    async def forward(self, sock: socket.socket) -> None:
        """Connect `sock` with the socket that the peer forwards, until both directions have ended. Close `sock`."""
        with sock:
            sock.setblocking(False)
            sending = asyncio.create_task(self._send_stream(sock))
            try:
                await self._receive_stream(sock)
                await sending
            finally:
                sending.cancel()
                await asyncio.wait([sending])

    async def close(self) -> None:
        """Send the remaining data, and close the connection."""
        for task in self._tasks:
            task.cancel()
        self._writer.close()
        with suppress(OSError):
            async with asyncio.timeout(self._limit / PINGS):
                await self._writer.wait_closed()

    async def _send_stream(self, sock: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        with suppress(OSError):  # the program reports its own failure, and `_next` that of the connection
            while not self._writer.is_closing() and (data := await loop.sock_recv(sock, _CHUNK)):
                self._write(_DATA, data)
                await self._writer.drain()
        self._write(_END, b"")

    async def _receive_stream(self, sock: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while (frame := await self._next())[0] == _DATA:
            with suppress(OSError):  # the program has ended
                await loop.sock_sendall(sock, frame[1])
        if frame[0] == _MESSAGE:
            unpack(frame[1])
            raise Unavailable(f"{self._peer} has sent an unexpected message")
        with suppress(OSError):
            sock.shutdown(socket.SHUT_WR)

    def _write(self, kind: int, data: bytes) -> None:
        if not self._writer.is_closing():
            self._writer.write(_HEAD.pack(kind, len(data)) + data)

    async def _next(self) -> tuple[int, bytes]:
        frame = await self._frames.get()
        if isinstance(frame, Unavailable):
            self._frames.put_nowait(frame)
            raise frame
        return frame

    async def _ping(self) -> None:
        while True:
            await asyncio.sleep(self._limit / PINGS)
            self._write(_PING, b"")

    async def _read_frames(self) -> None:
        try:
            while True:
                kind, size = _HEAD.unpack(await self._read(_HEAD.size))
                data = await self._read(size)
                if kind != _PING:
                    await self._frames.put((kind, data))
        except TimeoutError:
            reason = f"no answer for {self._limit:.0f} s"
        except OSError as error:
            reason = failure_reason(error)
        self._writer.transport.abort()
        advice = "Check the node and the network, and try again"
        await self._frames.put(Unavailable(f"the connection to {self._peer} has failed: {reason}. {advice}"))

    async def _read(self, size: int) -> bytes:
        parts = []
        while size:
            async with asyncio.timeout(self._limit):
                part = await self._reader.read(size)
            if not part:
                raise ConnectionResetError
            parts.append(part)
            size -= len(part)
        return b"".join(parts)


@asynccontextmanager
async def connected(request: Message) -> AsyncIterator[Connection]:
    """Authenticate the peer on the connection from `BulkPort`. Raises PyswarmError.

    If the block raises a PyswarmError, the peer gets this error too.
    """
    settings = request["connection"]
    peer, limit = settings["peer"], settings["silence_limit"]
    try:
        async with asyncio.timeout(limit * HANDSHAKE_LIMIT):
            reader, writer = await (_accept if settings["is_server"] else _connect)(settings)
    except (OSError, asyncio.IncompleteReadError) as error:
        raise Unavailable(
            f"{peer} has not accepted the connection: {failure_reason(error)}. Check that its daemon runs and is up "
            "to date, and see its log"
        ) from None
    connection = Connection(reader, writer, peer, limit)
    try:
        yield connection
    except PyswarmError as error:
        connection.send(failure(error))
        raise
    finally:
        await connection.close()


async def _connect(settings: Message) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await _handshake(settings, server_hostname=settings["peer_id"])
    writer.write(settings["ticket"].encode())
    await reader.readexactly(1)
    return reader, writer


async def _accept(settings: Message) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await _handshake(settings, server_hostname=None)
    ticket = settings["ticket"].encode()
    if not hmac.compare_digest(await reader.readexactly(len(ticket)), ticket):
        raise PermissionDenied(f"{settings['peer']} has sent a wrong ticket")
    writer.write(b"\n")
    return reader, writer


async def _handshake(
    settings: Message, server_hostname: str | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    context = tls_context(PemBundle(*(part.encode() for part in settings["pem"])), settings["is_server"])
    sock = socket.socket(fileno=CONNECTION)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(_CHUNK)
    protocol = asyncio.StreamReaderProtocol(reader)
    if server_hostname is None:
        transport, _ = await loop.connect_accepted_socket(lambda: protocol, sock, ssl=context)
    else:
        transport, _ = await loop.create_connection(
            lambda: protocol, sock=sock, ssl=context, server_hostname=server_hostname
        )
    node_id = verified_peer(transport.get_extra_info("ssl_object"), settings["cluster_id"]).node_id
    if node_id != settings["peer_id"]:
        raise PermissionDenied(f"expected {settings['peer']}, but the certificate is that of node {node_id}")
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)
