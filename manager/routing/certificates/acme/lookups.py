"""Looks up DNS records at a zone's own name servers, so that no cache hides a change."""

import asyncio
from collections.abc import Sequence

import dns.asyncquery
import dns.asyncresolver
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.nameserver
import dns.rcode
import dns.resolver
from dns.rdatatype import RdataType

from core.settings.acme import resolver_address
from manager.routing.certificates.acme.failure import Cause, Failure

_TIMEOUT = 3.0
"""Seconds for each query."""
_MAX_SERVERS = 8
_MAX_ALIASES = 8


class Lookups:
    """`resolvers` find the name servers, and replace them if none responds. The default is the host's resolvers."""

    def __init__(self, resolvers: Sequence[str], server_port: int = 53) -> None:
        self._resolvers = resolvers
        self._server_port = server_port

    async def addresses(self, name: str) -> list[str]:
        """Return the IPv4 and IPv6 addresses; none while one of the name servers has none. Raise Failure."""
        v4, v6 = [await self._records(name, kind) for kind in (RdataType.A, RdataType.AAAA)]
        return sorted(set().union(*v4)) + sorted(set().union(*v6)) if all(v4) or all(v6) else []

    async def has_text(self, name: str, value: str) -> bool:
        """Return whether all name servers have the TXT record. Raise Failure."""
        return all(f'"{value}"' in values for values in await self._records(name, RdataType.TXT))

    async def _records(self, name: str, kind: RdataType) -> list[set[str]]:
        """Return the values from each server that responds."""
        try:
            resolver = dns.asyncresolver.Resolver(configure=not self._resolvers)
            resolver.lifetime = _TIMEOUT
            if self._resolvers:
                resolver.nameservers = [dns.nameserver.Do53Nameserver(*resolver_address(r)) for r in self._resolvers]
            target = dns.name.from_text(name)
            for _ in range(_MAX_ALIASES):
                servers = await _name_servers(resolver, target)
                results = await asyncio.gather(*(self._ask(server, target, kind) for server in servers))
                if not (chains := [chain for chain in results if chain is not None]):
                    break
                if chains[0].answer is not None or chains[0].canonical_name == target:
                    return [{record.to_text() for record in chain.answer or ()} for chain in chains]
                target = chains[0].canonical_name
            return [set(await _resolve(resolver, target, kind))]
        except (dns.exception.DNSException, OSError) as error:
            reason = "timeout" if isinstance(error, dns.exception.Timeout) else type(error).__name__
            raise Failure(
                Cause.CHECK,
                f"the DNS lookup of {name} has failed ({reason}): check the domain's name servers, or name another "
                "resolver with `pyswarm router update --acme-resolver ADDRESS`",
            ) from None

    async def _ask(self, server: str, name: dns.name.Name, kind: RdataType) -> dns.message.ChainingResult | None:
        """Return the server's authoritative response, or None."""
        query = dns.message.make_query(name, kind)
        try:
            response, _ = await dns.asyncquery.udp_with_fallback(query, server, _TIMEOUT, self._server_port)
            is_final = response.flags & dns.flags.AA and response.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN)
            return response.resolve_chaining() if is_final and isinstance(response, dns.message.QueryMessage) else None
        except dns.exception.DNSException, OSError, EOFError:
            return None


async def _name_servers(resolver: dns.asyncresolver.Resolver, name: dns.name.Name) -> list[str]:
    """Return the IPv4 addresses of the servers of the name's zone; none if they are unknown."""
    try:
        while len(name) > 2:  # the root's empty label counts, so this stops before the top-level domain
            if hosts := await _resolve(resolver, name, RdataType.NS, follows_aliases=False):
                found = [await _resolve(resolver, dns.name.from_text(h), RdataType.A) for h in hosts[:_MAX_SERVERS]]
                return [addresses[0] for addresses in found if addresses]
            name = name.parent()
    except dns.exception.DNSException:
        pass
    return []


async def _resolve(
    resolver: dns.asyncresolver.Resolver, name: dns.name.Name, kind: RdataType, follows_aliases: bool = True
) -> list[str]:
    try:
        answer = await resolver.resolve(name, kind, raise_on_no_answer=False)
    except dns.resolver.NXDOMAIN:
        return []
    if answer.canonical_name != name and not follows_aliases:
        return []
    return [record.to_text() for record in answer.rrset or ()]
