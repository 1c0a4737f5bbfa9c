"""Checks DNS before the authority does, because failed validations count towards its rate limits."""

import asyncio
import errno
import secrets
from collections.abc import Collection
from contextlib import suppress
from urllib.parse import SplitResult, urljoin, urlsplit

import aiohttp

from core.model.router_settings import AcmeSettings
from core.settings.acme import LETS_ENCRYPT, directory_of
from core.settings.routes import CHALLENGE_PATH
from core.text import printable
from core.words import shortened
from manager.routing.certificates.acme.addresses import Probe, Response, check_records, check_responses
from manager.routing.certificates.acme.failure import Cause, Failure
from manager.routing.certificates.acme.libraries import load_libraries
lazy from manager.routing.certificates.acme.lookups import Lookups

_TIMEOUT = 4.0
"""Seconds for all requests to one address."""
_ATTEMPTS = 5
"""A node can publish the router's port a moment after the router has started."""
_PAUSE = 0.4
_MAX_ADDRESSES = 32
_MAX_REDIRECTS = 10
"""As many as Let's Encrypt follows."""
_PROPAGATION_TIMEOUT = 600.0


async def find_addresses(settings: AcmeSettings, name: str) -> list[str]:
    """Return the addresses of `name`. Raise Failure if the authority cannot use them."""
    addresses = (await (await _lookups(settings)).addresses(name))[:_MAX_ADDRESSES]
    check_records(name, addresses, must_be_public=directory_of(settings) == LETS_ENCRYPT)
    return addresses


async def check_addresses(
    settings: AcmeSettings, name: str, addresses: Collection[str], port: int, thumbprint: str, nodes: Collection[str]
) -> None:
    """Request a challenge from each address, as the authority will. Raise Failure unless the routers respond.

    Unlike a comparison with the nodes' addresses, this accepts NAT, floating addresses and load balancers.
    """
    probes = dict.fromkeys(addresses, Probe(Response.ROUTER))
    unknown = [address for address in addresses if address not in settings.public_addresses]
    # Like the authority, this accepts any certificate after a redirect to HTTPS.
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True, ssl=False)) as session:
        requests = (_Prober(session, settings, thumbprint).run(name, address, port) for address in unknown)
        results = await asyncio.gather(*requests)
    check_responses(name, probes | dict(zip(unknown, results, strict=True)), nodes)


async def wait_for_record(settings: AcmeSettings, record: str, value: str) -> None:
    """Wait until all name servers have the TXT record. Raise Failure after ten minutes."""
    lookups, pause, problem = await _lookups(settings), 0.5, ""
    try:
        async with asyncio.timeout(_PROPAGATION_TIMEOUT):
            while True:
                try:
                    if await lookups.has_text(record, value):
                        return
                    problem = "check that the job changes the right zone"
                except Failure as failure:
                    problem = failure.message
                await asyncio.sleep(pause)
                pause = min(1.3 * pause, 10)
    except TimeoutError:
        raise Failure(
            Cause.REFUSED, f"the DNS job has succeeded, but the TXT record {record} has not appeared: {problem}"
        ) from None


async def _lookups(settings: AcmeSettings) -> Lookups:
    await load_libraries()
    return Lookups(settings.resolvers)


class _Prober:
    """Requests a random challenge from one address, to learn whether a router of this cluster responds there."""

    def __init__(self, session: aiohttp.ClientSession, settings: AcmeSettings, thumbprint: str) -> None:
        self._session = session
        self._settings = settings
        self._token = secrets.token_urlsafe(32)
        self._path = f"{CHALLENGE_PATH}/{self._token}"
        self._expected = f"{self._token}.{thumbprint}".encode()
        self._latest = Probe(Response.NONE)
        """The latest response. It is the result if the requests after it fail or time out."""

    async def run(self, name: str, address: str, port: int) -> Probe:
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT):
                for attempt in range(_ATTEMPTS):
                    await asyncio.sleep(_PAUSE if attempt else 0)
                    try:
                        if await self._reaches_router(name, address, port):
                            return Probe(Response.ROUTER)
                    except aiohttp.ClientConnectorError as error:
                        if error.errno in (errno.ENETUNREACH, errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                            return self._latest if self._latest.seen else Probe(Response.NO_ROUTE)
                    except aiohttp.ClientError, EOFError, ValueError, Failure:
                        continue
        return self._latest

    async def _reaches_router(self, host: str, address: str, port: int) -> bool:
        """Request the challenge and follow redirects. Return whether the last response is the expected one."""
        url = urlsplit(f"http://{host}:{port}{self._path}")
        for hop in range(_MAX_REDIRECTS + 1):
            sni = host if url.scheme == "https" else None
            request = self._session.get(
                _with_address(url, address), headers={"Host": host}, server_hostname=sni, allow_redirects=False
            )
            async with request as response:
                seen = f"status {response.status}"
                if hop:
                    seen = f"{self._latest.seen}, then {seen}"
                if response.status not in (301, 302, 303, 307, 308):
                    self._latest = Probe(Response.REDIRECT if hop else Response.OTHER, seen)
                    return await self._is_expected(response)
                location = response.headers.get("Location", "")
                url = urlsplit(urljoin(url.geturl(), location))
            self._note_redirect(seen, url)
            if url.path != self._path or not url.hostname:
                break  # a foreign server must not make the leader request other paths
            if url.hostname != host:
                host = url.hostname
                addresses = await find_addresses(self._settings, host)
                address = addresses[0]
        return False

    async def _is_expected(self, response: aiohttp.ClientResponse) -> bool:
        if response.status != 200:
            return False
        return await response.content.readexactly(len(self._expected)) == self._expected

    def _note_redirect(self, seen: str, url: SplitResult) -> None:
        # Without the token and the query, the message stays the same, and is stored only once.
        location = url._replace(query="").geturl().replace(self._token, "TOKEN")
        self._latest = Probe(Response.REDIRECT, printable(shortened(f"{seen} to {location}", 200)))


def _with_address(url: SplitResult, address: str) -> str:
    """Return the URL with an IP address in place of its host name."""
    host = f"[{address}]" if ":" in address else address
    return url._replace(netloc=f"{host}:{url.port or ''}").geturl()
