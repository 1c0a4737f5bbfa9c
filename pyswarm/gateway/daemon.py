"""The gateway's connections to the daemon."""

import asyncio
from functools import partial
from tempfile import TemporaryDirectory
from time import monotonic

import aiohttp

from core.errors import PyswarmError, ResourceExhausted, Unauthenticated, Unavailable
from core.transport.hijack import Connection, take_over
from pyswarm.common.gateway import ADDRESS_HEADER, LIMITED_HEADER, SECRET, exchange, join, refuse
from pyswarm.common.http import JSON
from pyswarm.gateway.limits import Failures

_TIMEOUT = 30.0
_PERSON_LOGIN = "/pyswarm/login/oidc"
"""Each attempt costs a request to the provider, so its own failures block it."""


class RepeatedFailure(Unauthenticated):
    """A token is invalid, and its address has had too many failed logins."""


class Daemon:
    """A valid token always passes, because many users may share an address. Calls raise Unavailable."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._failures = Failures()
        self._provider_failures = Failures()

    async def log_in(self, token: str, address: str) -> tuple[Connection, bytes]:
        """Return a connection that belongs to the token's user, and the daemon's response. Raises Unauthenticated."""
        is_limited = self._failures.blocks(address, monotonic())
        secret = token if SECRET.fullmatch(token) else ""
        headers = {"Host": "daemon", "Authorization": f"Bearer {secret}", **_client_headers(address, is_limited)}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        try:
            async with asyncio.timeout(_TIMEOUT):
                # Unlike asyncio's own streams, this keeps the daemon's last output after a failed write.
                loop = asyncio.get_running_loop()
                transport, protocol = await loop.create_unix_connection(asyncio.Protocol, self._path)
                connection = take_over(transport, protocol)
                return connection, await exchange(connection, "POST /pyswarm/login", head)
        except Unauthenticated as error:
            if is_limited:
                raise RepeatedFailure(error.message) from None
            self._failures.add(address, monotonic())
            raise
        except OSError:
            raise Unavailable("the daemon on this manager does not respond") from None

    async def forward(self, method: str, path: str, body: bytes, address: str) -> tuple[int, bytes]:
        """Make a call that needs no login, and return the status and the body of its response.

        Raises ResourceExhausted.
        """
        failures = self._provider_failures if path == _PERSON_LOGIN else self._failures
        is_limited = failures.blocks(address, monotonic())
        if is_limited and path == _PERSON_LOGIN:
            raise ResourceExhausted("too many logins from your address have failed: wait for a minute")
        headers = {**JSON, **_client_headers(address, is_limited)}
        connector = aiohttp.UnixConnector(self._path)
        try:
            async with (
                aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(_TIMEOUT)) as session,
                session.request(method, f"http://daemon{path}", data=body, headers=headers) as response,
            ):
                if method == "POST" and 400 <= response.status < 500:
                    if is_limited:
                        return 429, await response.read()
                    failures.add(address, monotonic())
                return response.status, await response.read()
        except aiohttp.ClientError, OSError:
            raise Unavailable("the daemon on this manager does not respond") from None

    async def user_socket(self, token: str, address: str) -> UserSocket:
        """Return a socket whose connections belong to the token's user. Raises Unauthenticated."""
        connection, _ = await self.log_in(token, address)  # only checks the token
        _, writer = connection
        writer.close()
        made = UserSocket(self, token, address)
        await made.start()
        return made


def _client_headers(address: str, is_limited: bool) -> dict[str, str]:
    headers = {ADDRESS_HEADER: address}
    if is_limited:
        headers[LIMITED_HEADER] = "1"
    return headers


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
