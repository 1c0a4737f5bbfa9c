"""A TCP port that accepts both plain connections and TLS."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress

MAX_HANDSHAKES = 128
"""The oldest connection that is not established is closed beyond this, so that nobody can use up the daemon's files."""
_TLS_HANDSHAKE = b"\x16"
"""The first byte that a TLS client sends."""
_RETRY_PERIOD = 0.1


class Listener:
    """Gives each established connection a new protocol, until `close`. Raises OSError if it cannot listen."""

    def __init__(
        self, address: tuple[str, int], tls: ssl.SSLContext, new_protocol: Callable[[], asyncio.Protocol]
    ) -> None:
        self._socket = socket.create_server(address)
        self._socket.setblocking(False)
        self.port: int = self._socket.getsockname()[1]
        self._tls = tls
        self._new_protocol = new_protocol
        self._handshakes: list[asyncio.Task[None]] = []
        self._accepting = asyncio.create_task(self._accept())

    async def close(self) -> None:
        """Stop listening. Established connections stay open."""
        tasks = [self._accepting, *self._handshakes]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self._socket.close()

    async def _accept(self) -> None:
        while True:
            await _readable(self._socket)
            try:
                connection, _ = self._socket.accept()
            except OSError:  # the client has given up, or the daemon lacks files
                await asyncio.sleep(_RETRY_PERIOD)
                continue
            if len(self._handshakes) >= MAX_HANDSHAKES:
                oldest = self._handshakes[0]
                oldest.cancel()
            handshake = asyncio.create_task(self._establish(connection))
            self._handshakes.append(handshake)
            handshake.add_done_callback(self._handshakes.remove)

    async def _establish(self, connection: socket.socket) -> None:
        with connection, suppress(OSError):
            await _readable(connection)
            first_byte = connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
            tls = self._tls if first_byte == _TLS_HANDSHAKE else None
            await asyncio.get_running_loop().connect_accepted_socket(self._new_protocol, connection.dup(), ssl=tls)


async def _readable(waiting: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    is_readable = asyncio.Event()
    loop.add_reader(waiting, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(waiting)
