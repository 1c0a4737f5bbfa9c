"""The DNS server for this node's containers. It decides the response to each query."""

from collections.abc import Callable
from random import random

from core.model.dns import SEARCH_DOMAIN, DNSClient, DNSZone
from ingress.dns.gateways import Errors, Gateways, Respond
from ingress.dns.resolvers import HostServers
from ingress.dns.table import DNSChange
from ingress.dns.upstream import Upstream
from ingress.dns.wire import (
    BAD_VERSION,
    MAX_TCP,
    NO_SUCH_NAME,
    REFUSED,
    SERVER_FAILURE,
    Malformed,
    Query,
    Records,
    encode_response,
    encoded_name,
    encoded_records,
    error,
    parse,
)
from ingress.io.capacity import SourceCapacity
from ingress.io.loop import Loop

MAX_FORWARDED = 4096
"""The maximum number of forwarded queries that wait for a response."""
MAX_FORWARDED_PER_CONTAINER = 1024
_SEARCH_DOMAIN = encoded_name(SEARCH_DOMAIN) or b""


class DNSServer:
    """Answers a container's queries for names in the container's networks, and forwards all other queries."""

    def __init__(
        self, loop: Loop, changed: Callable[[Errors], None], port: int, hosts: HostServers | None = None
    ) -> None:
        """This server listens on `port`, and forwards queries to the same port of other servers.

        If a socket cannot be bound, the server tries again later. If a retry changes `errors`, `changed` is called with
        the new `errors`.
        """
        self.queries = 0
        self.forwarded = 0
        self._hosts = hosts or HostServers()
        self._upstream = Upstream(loop, port)
        self._waiting = SourceCapacity(MAX_FORWARDED, MAX_FORWARDED_PER_CONTAINER)
        self._records: dict[str, dict[bytes, Records]] = {}
        """The keys are the zones' IDs, then encoded names."""
        self._clients: dict[str, DNSClient] = {}
        self._addresses: dict[str, str] = {}
        """The gateway address of each network. The keys are network IDs."""
        self._own_addresses: frozenset[str] = frozenset()
        self._gateways = Gateways(loop, port, self.respond, changed)

    @property
    def errors(self) -> Errors:
        return self._gateways.errors

    def replace(self, change: DNSChange) -> None:
        self._records.clear()
        self._clients.clear()
        self._addresses.clear()
        self.change(change)

    def change(self, change: DNSChange) -> None:
        for zone_id in change.removed_zones:
            self._records.pop(zone_id, None)
            self._addresses.pop(zone_id, None)
        for zone in change.zones:
            self._change_zone(zone)
        for zone_id, names in change.removed_records.items():
            for name in names:
                self._records.get(zone_id, {}).pop(encoded_name(name) or b"", None)
        for address in change.removed_clients:
            self._clients.pop(address, None)
        self._clients.update({client.address: client for client in change.clients})
        self._own_addresses = frozenset(self._addresses.values())
        self._gateways.listen(self._addresses)

    def close(self) -> None:
        self._gateways.close()

    def respond(self, source: str, message: bytes, tcp: bool, respond: Respond) -> None:
        """Call `respond` with the response, now or later."""
        self.queries += 1
        try:
            query = parse(message)
        except Malformed as problem:
            if problem.code is not None:
                respond(error(message, problem.code))
            return
        client = self._clients.get(source)
        if client is None or query.version:
            respond(error(message, REFUSED if client is None else BAD_VERSION, query))
            return
        is_searched = query.name.endswith(_SEARCH_DOMAIN)
        name = query.name.removesuffix(_SEARCH_DOMAIN) + b"\0" if is_searched else query.name
        found = self._find(client, name) if query.internet else None
        if found is not None:
            limit = MAX_TCP if tcp else query.udp_size
            respond(encode_response(message, query, found, limit, random()))
        elif is_searched:
            respond(error(message, NO_SUCH_NAME, query))
        else:
            self._forward(message, query, client, tcp, respond)

    def _find(self, client: DNSClient, name: bytes) -> Records | None:
        """Return the records of the first zone that has the name.

        A name without addresses also ends the search. Otherwise clients would reach another service with the same name
        while theirs is down.
        """
        for zone_id in client.zone_ids:
            found = self._records.get(zone_id, {}).get(name)
            if found is not None:
                return found
        return None

    def _forward(self, message: bytes, query: Query, client: DNSClient, tcp: bool, respond: Respond) -> None:
        servers = self._servers(client)
        if not servers or self._waiting.full or not self._waiting.admit(client.address):
            respond(error(message, SERVER_FAILURE, query))
            return
        self.forwarded += 1

        def answered(reply: bytes | None) -> None:
            self._waiting.release(client.address)
            respond(message[:2] + reply if reply is not None else error(message, SERVER_FAILURE, query))

        self._upstream.ask(message, query, servers, tcp, answered)

    def _servers(self, client: DNSClient) -> tuple[str, ...]:
        """Return the servers to which the container's queries are forwarded.

        Leave out the addresses of this server and of the container itself: a query sent there would come back.
        """
        servers = self._hosts.addresses() if client.nameservers is None else client.nameservers
        return tuple(server for server in servers if server != client.address and server not in self._own_addresses)

    def _change_zone(self, zone: DNSZone) -> None:
        records = self._records.setdefault(zone.id, {})
        for name, addresses in zone.records.items():
            encoded = encoded_name(name)
            if encoded is not None:
                records[encoded] = encoded_records(addresses)
        if zone.gateway:
            self._addresses[zone.id] = zone.gateway
