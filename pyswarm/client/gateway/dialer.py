"""Opens TLS connections to the gateway of one of the managers."""

import asyncio
import json
import ssl
from collections.abc import Collection, Mapping
from time import monotonic
from typing import NamedTuple

from core.errors import PyswarmError, Unauthenticated, Unavailable
from core.transport.hijack import Connection
from pyswarm.client.errors import CannotConnect
from pyswarm.client.time_limit import SILENCE
from pyswarm.common import api
from pyswarm.common.gateway import INTERNAL_NAME, PROTOCOL, Link, digest_of, exchange, keep_alive

_LOGIN_TIMEOUT = 30.0
_REASON_TIMEOUT = 3.0
_PROBE_PAUSE = 0.5
_HEAD_START = 0.25
"""Seconds before the next address is tried too."""
_OWN_HEAD_START = 3.0
"""The same after a first success. Uploads and commands of `exec` are known only to the manager that has got them."""
_CONNECT = "GET /connect"
_HOST = f"Host: {INTERNAL_NAME}\r\n"


class _Response(NamedTuple):
    connection: Connection
    """It is still open."""
    body: bytes
    address: str


class LoggedIn(NamedTuple):
    connection: Connection
    """It leads to the daemon, and its data has frames."""
    login: api.Login
    address: str


class Dialer:
    """Trusts only the root certificate whose digest the link has. `root` is that certificate, if it is known.

    Calls raise Unauthenticated, and CannotConnect with the reason for each address.
    """

    def __init__(self, link: Link, root: str = "") -> None:
        self.link = link
        self.root = root
        self.addresses = list(dict.fromkeys((*link.addresses, link.host)))
        """The one that has worked last comes first."""
        self.switches = 0
        """How often another address has become the first."""
        self._head_start = _HEAD_START
        self._context: ssl.SSLContext | None = None
        self._refusals: dict[str, str] = {}
        """The errors for the headers of refused logins. An ended token never works again, so it is sent only once."""

    async def log_in(self, timeout: float = SILENCE) -> LoggedIn:
        """Return a connection with the link's token. Each address has `timeout` seconds."""
        response = await self._call_any(_CONNECT, self._login_headers(), timeout)
        return LoggedIn(response.connection, json.loads(response.body), response.address)

    async def is_silent(self, address: str) -> bool:
        """Return whether logins at the address get no response for SILENCE seconds. A refusal is a response.

        It tries more than once, because TCP waits ever longer before it repeats a lost packet.
        """
        left = SILENCE
        while left > 0:
            start = monotonic()
            timeout = min(left, SILENCE / 2)
            try:
                response = await self._call(address, _CONNECT, self._login_headers(), timeout)
            except PyswarmError, ConnectionError:
                return False
            except OSError:
                await asyncio.sleep(_PROBE_PAUSE)
                left -= min(monotonic() - start, timeout)  # this process may have been suspended
            else:
                _close(response.connection)
                return False
        return True

    async def lost_rights(self) -> str:
        """Return the right for whose loss the present manager has closed connections; empty if it names none."""
        try:
            response = await self._call(self.addresses[0], _CONNECT, self._login_headers(), _REASON_TIMEOUT)
        except Unauthenticated as error:
            return error.message
        except PyswarmError, OSError:
            return ""
        _close(response.connection)
        login: api.Login = json.loads(response.body)
        return login.get("LostRights", "")

    def avoid(self, address: str) -> None:
        """Try this address last from now on."""
        self.addresses.sort(key=lambda other: other == address)
        self.switches += 1

    async def get_token(self, kind: str, body: Mapping[str, str]) -> api.Login:
        """Exchange an invitation or an ID token. This works once, so only one manager gets the request."""
        # A harmless call finds a manager that responds.
        connection = (await self._call_any("GET /root.pem", _HOST, SILENCE)).connection
        headers = f"{_HOST}Content-Type: application/json\r\n"
        try:
            async with asyncio.timeout(_LOGIN_TIMEOUT):
                response = await exchange(connection, f"POST /login/{kind}", headers, json.dumps(body).encode())
        except OSError as error:
            raise Unavailable(f"lost the connection to {self.link}: {_reason(error)}") from None
        _close(connection)
        login: api.Login = json.loads(response)
        return login

    def _login_headers(self) -> str:
        return f"{_HOST}Connection: Upgrade\r\nUpgrade: {PROTOCOL}\r\nAuthorization: Bearer {self.link.secret}\r\n"

    async def _call_any(self, call: str, headers: str, timeout: float) -> _Response:
        """Return the first successful response. Each address gets a head start before the next one is tried too."""
        waiting = list(self.addresses)
        failures: list[str] = []
        running: dict[asyncio.Task[_Response], str] = {}
        try:
            while waiting or running:
                if waiting:
                    address = waiting.pop(0)
                    task = asyncio.create_task(self._call(address, call, headers, timeout))
                    running[task] = address
                pause = self._head_start if waiting else None
                done, _ = await asyncio.wait(running, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    address = running.pop(task)
                    try:
                        result = task.result()
                    except Unauthenticated:
                        raise
                    except (PyswarmError, OSError) as error:
                        failures.append(f"  {address}: {_reason(error)}")
                        continue
                    self._prefer(address)
                    return result
        finally:
            await _cancel(running)
        advice = f"Check that TCP port {self.link.port} of the managers is open, and that the gateway is enabled."
        raise CannotConnect("\n".join([f"Cannot connect to the gateway {self.link}:", *failures, advice]))

    def _prefer(self, address: str) -> None:
        """Try this address first from now on."""
        if address != self.addresses[0]:
            self.switches += 1
        self.addresses.sort(key=lambda other: other != address)
        self._head_start = _OWN_HEAD_START

    async def _call(self, address: str, call: str, headers: str, timeout: float) -> _Response:
        if headers in self._refusals:
            raise Unauthenticated(self._refusals[headers])
        async with asyncio.timeout(timeout):
            if self._context is None:
                root = self.root or await self._fetch_root(address)
                self._context = _trusting(root)
            connection = await self._connect(address, self._context)
            try:
                body = await exchange(connection, call, headers)
            except Unauthenticated as error:
                self._refusals[headers] = error.message
                raise
            return _Response(connection, body, address)

    async def _fetch_root(self, address: str) -> str:
        """Fetch the root over a connection that is not verified, and check its digest instead."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        connection = await self._connect(address, context)
        body = await exchange(connection, "GET /root.pem", _HOST)
        _close(connection)
        try:
            # Encode it again, so that only the bytes which the digest covers are trusted.
            der = ssl.PEM_cert_to_DER_cert(body.decode(errors="replace"))
            certificate = ssl.DER_cert_to_PEM_cert(der)
        except ValueError:
            certificate = ""
        if not certificate or digest_of(certificate) != self.link.root:
            raise Unavailable("the server belongs to another cluster than the link")
        self.root = certificate
        return certificate

    async def _connect(self, address: str, context: ssl.SSLContext) -> Connection:
        reader, writer = await asyncio.open_connection(
            address, self.link.port, ssl=context, server_hostname=INTERNAL_NAME
        )
        keep_alive(writer.get_extra_info("socket"))
        return reader, writer


async def _cancel(calls: Collection[asyncio.Task[_Response]]) -> None:
    """Cancel the calls, and close the connections of those that have succeeded already."""
    for call in calls:
        call.cancel()
    for result in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(result, _Response):
            _close(result.connection)


def _close(connection: Connection) -> None:
    _, writer = connection
    writer.close()


def _trusting(root: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=root)
    return context


def _reason(error: PyswarmError | OSError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"it has no valid certificate of this cluster ({error.verify_message})"
    if isinstance(error, TimeoutError):
        return "no response"
    if isinstance(error, ConnectionRefusedError):
        return "the connection was refused"
    return str(error) or "the connection was closed"
