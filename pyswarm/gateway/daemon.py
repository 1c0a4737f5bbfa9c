"""The gateway's connections to the daemon."""

import asyncio
from functools import partial
from tempfile import TemporaryDirectory
from time import monotonic

import aiohttp

from core.errors import PyswarmError, ResourceExhausted, Unauthenticated, Unavailable
from core.transport.hijack import Connection, take_over
from pyswarm.common.gateway import ADDRESS_HEADER, SECRET, exchange, join, refuse
from pyswarm.common.http import JSON
from pyswarm.gateway.limits import Failures

_TIMEOUT = 30.0


class Daemon:
    """Calls raise ResourceExhausted after too many failed logins of the address, and Unavailable."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._failures = Failures()

    async def log_in(self, token: str, address: str) -> tuple[Connection, bytes]:
        """Return a connection that belongs to the token's user, and the daemon's response. Raises Unauthenticated."""
        self._check(address)
        secret = token if SECRET.fullmatch(token) else ""
        head = f"Host: daemon\r\nAuthorization: Bearer {secret}\r\n{ADDRESS_HEADER}: {address}\r\n"
        try:
            async with asyncio.timeout(_TIMEOUT):
                # Unlike asyncio's own streams, this keeps the daemon's last output after a failed write.
                loop = asyncio.get_running_loop()
                transport, protocol = await loop.create_unix_connection(asyncio.Protocol, self._path)
                connection = take_over(transport, protocol)
                return connection, await exchange(connection, "POST /pyswarm/login", head)
        except Unauthenticated:
            self._failures.add(address, monotonic())
            raise
        except OSError:
            raise Unavailable("the daemon on this manager does not respond") from None

    async def forward(self, method: str, path: str, body: bytes, address: str) -> tuple[int, bytes]:
        """Make a call that needs no login, and return the status and the body of its response."""
        self._check(address)
        headers = {**JSON, ADDRESS_HEADER: address}
        connector = aiohttp.UnixConnector(self._path)
        try:
            async with (
                aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(_TIMEOUT)) as session,
                session.request(method, f"http://daemon{path}", data=body, headers=headers) as response,
            ):
                if method == "POST" and 400 <= response.status < 500:
                    self._failures.add(address, monotonic())
                return response.status, await response.read()
        except (aiohttp.ClientError, OSError):
            raise Unavailable("the daemon on this manager does not respond") from None

    async def user_socket(self, token: str, address: str) -> "UserSocket":
        """Return a socket whose connections belong to the token's user. Raises Unauthenticated."""
        connection, _ = await self.log_in(token, address)  # only checks the token
        _, writer = connection
        writer.close()
        made = UserSocket(self, token, address)
        await made.start()
        return made

    def _check(self, address: str) -> None:
        if self._failures.blocks(address, monotonic()):
            raise ResourceExhausted("too many logins from your address have failed: wait for a minute")


class UserSocket:
    """Lets the dashboard and its commands act as one user, without passing the token to other processes."""

    def __init__(self, daemon: Daemon, token: str, address: str) -> None:
        self._folder = TemporaryDirectory(prefix="pyswarm-gateway-")
        self.path = f"{self._folder.name}/socket"
        self._log_in = partial(daemon.log_in, token, address)

    async def start(self) -> None:
        self._server = await asyncio.start_unix_server(self._serve, self.path)

    async def close(self) -> None:
        self._server.close()
        self._folder.cleanup()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            connection, _ = await self._log_in()
        except PyswarmError as error:
            await refuse((reader, writer), error)
        else:
            await join((reader, writer), connection, is_framed=False)
