"""Checks DNS before the authority does, because failed validations count towards its rate limits."""

import asyncio
import errno
import secrets
from collections.abc import Collection
from typing import TYPE_CHECKING

import aiohttp

from core.acme import LETS_ENCRYPT, directory_of
from core.model.router import AcmeSettings
from manager.certificates.acme.addresses import Response, check_records, check_responses
from manager.certificates.acme.failure import Cause, Failure
from manager.certificates.acme.libraries import load_libraries

if TYPE_CHECKING:
    from manager.certificates.acme.lookups import Lookups

_TIMEOUT = 4.0
"""Seconds for all requests to one address."""
_ATTEMPTS = 5
"""A node can publish the router's port a moment after the router has started."""
_PAUSE = 0.4
_MAX_ADDRESSES = 32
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
    responses = dict.fromkeys(addresses, Response.ROUTER)
    unknown = [address for address in addresses if address not in settings.public_addresses]
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True)) as session:
        results = await asyncio.gather(*(_probe(session, name, address, port, thumbprint) for address in unknown))
    check_responses(name, responses | dict(zip(unknown, results, strict=True)), nodes)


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


async def _lookups(settings: AcmeSettings) -> "Lookups":
    await load_libraries()
    from manager.certificates.acme.lookups import Lookups

    return Lookups(settings.resolvers)


async def _probe(session: aiohttp.ClientSession, name: str, address: str, port: int, thumbprint: str) -> Response:
    token = secrets.token_urlsafe(32)
    url = f"http://{f'[{address}]' if ':' in address else address}:{port}/.well-known/acme-challenge/{token}"
    expected = f"{token}.{thumbprint}".encode()
    result = Response.NONE
    try:
        async with asyncio.timeout(_TIMEOUT):
            for attempt in range(_ATTEMPTS):
                await asyncio.sleep(_PAUSE if attempt else 0)
                try:
                    async with session.get(url, headers={"Host": name}, allow_redirects=False) as response:
                        result = Response.OTHER
                        if response.status == 200 and await response.content.readexactly(len(expected)) == expected:
                            return Response.ROUTER
                except aiohttp.ClientConnectorError as error:
                    if error.errno in (errno.ENETUNREACH, errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                        return Response.NO_ROUTE
                except (aiohttp.ClientError, EOFError):
                    continue
    except TimeoutError:
        pass
    return result
