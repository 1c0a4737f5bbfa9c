"""Opens TLS connections to the gateway of one of the managers."""

import asyncio
import json
import ssl
from collections.abc import Mapping

from core.errors import PyswarmError, Unauthenticated, Unavailable
from core.transport.hijack import Connection
from pyswarm.client.errors import CannotConnect
from pyswarm.common import api
from pyswarm.common.gateway import INTERNAL_NAME, PROTOCOL, Link, digest_of, exchange, keep_alive

_TIMEOUT = 10.0
_HEAD_START = 0.25
"""Seconds before the next address is tried too."""
_OWN_HEAD_START = 3.0
"""The same after a first success. Uploads and commands of `exec` are known only to the manager that has got them."""
_HOST = f"Host: {INTERNAL_NAME}\r\n"


class Dialer:
    """Trusts only the root certificate whose digest the link has. `root` is that certificate, if it is known.

    Calls raise Unauthenticated, and CannotConnect with the reason for each address.
    """

    def __init__(self, link: Link, root: str = "") -> None:
        self.link = link
        self.root = root
        self.addresses = list(dict.fromkeys((*link.addresses, link.host)))
        """The one that has worked last comes first."""
        self._head_start = _HEAD_START
        self._context: ssl.SSLContext | None = None

    async def log_in(self) -> tuple[Connection, api.Login]:
        """Return a connection to the daemon with the link's token. Its data has frames."""
        headers = f"{_HOST}Connection: Upgrade\r\nUpgrade: {PROTOCOL}\r\nAuthorization: Bearer {self.link.secret}\r\n"
        connection, response = await self._call_any("GET /connect", headers)
        return connection, json.loads(response)

    async def get_token(self, kind: str, body: Mapping[str, str]) -> api.Login:
        """Exchange an invitation or an ID token. This works once, so only one manager gets the request."""
        connection, _ = await self._call_any("GET /root.pem", _HOST)
        try:
            async with asyncio.timeout(3 * _TIMEOUT):
                headers = f"{_HOST}Content-Type: application/json\r\n"
                login: api.Login = json.loads(
                    await exchange(connection, f"POST /login/{kind}", headers, json.dumps(body).encode())
                )
        except OSError as error:
            raise Unavailable(f"lost the connection to {self.link}: {_reason(error)}") from None
        connection[1].close()
        return login

    async def _call_any(self, call: str, headers: str) -> tuple[Connection, bytes]:
        waiting, failures = list(self.addresses), list[str]()
        running: dict[asyncio.Task[tuple[Connection, bytes]], str] = {}
        try:
            while waiting or running:
                if waiting:
                    address = waiting.pop(0)
                    running[asyncio.create_task(self._call(address, call, headers))] = address
                pause = self._head_start if waiting else None
                for task in (await asyncio.wait(running, timeout=pause, return_when=asyncio.FIRST_COMPLETED))[0]:
                    address = running.pop(task)
                    try:
                        result = task.result()
                    except Unauthenticated:
                        raise
                    except (PyswarmError, OSError) as error:
                        failures.append(f"  {address}: {_reason(error)}")
                        continue
                    self.addresses.sort(key=lambda other: other != address)
                    self._head_start = _OWN_HEAD_START
                    return result
        finally:
            for task in running:
                task.cancel()
            for late in await asyncio.gather(*running, return_exceptions=True):
                if isinstance(late, tuple):
                    late[0][1].close()
        advice = f"Check that TCP port {self.link.port} of the managers is open, and that the gateway is enabled."
        raise CannotConnect("\n".join([f"Cannot connect to the gateway {self.link}:", *failures, advice]))

    async def _call(self, address: str, call: str, headers: str) -> tuple[Connection, bytes]:
        async with asyncio.timeout(_TIMEOUT):
            if self._context is None:
                self._context = _trusting(self.root or await self._fetch_root(address))
            connection = await self._connect(address, self._context)
            return connection, await exchange(connection, call, headers)

    async def _fetch_root(self, address: str) -> str:
        """Fetch the root over a connection that is not verified, and check its digest instead."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = await self._connect(address, context)
        text = (await exchange(connection, "GET /root.pem", _HOST)).decode(errors="replace")
        connection[1].close()
        try:
            certificate = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(text))
        except ValueError:
            certificate = ""
        if not certificate or digest_of(certificate) != self.link.root:
            raise Unavailable("the server belongs to another cluster than the link")
        self.root = certificate
        return certificate

    async def _connect(self, address: str, context: ssl.SSLContext) -> Connection:
        connection = await asyncio.open_connection(address, self.link.port, ssl=context, server_hostname=INTERNAL_NAME)
        keep_alive(connection[1].get_extra_info("socket"))
        return connection


def _trusting(root: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=root)
    return context


def _reason(error: PyswarmError | OSError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"it has no valid certificate of this cluster ({error.verify_message})"
    if isinstance(error, TimeoutError):
        return "no response"
    return (
        "the connection was refused"
        if isinstance(error, ConnectionRefusedError)
        else str(error) or "the connection was closed"
    )
