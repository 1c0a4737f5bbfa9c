"""The DNS server for this node's containers. It decides the answer to each query."""

from collections.abc import Callable
from random import random

from core.model import Asker, NameZone
from ingress.names import NameChange
from ingress.relay.capacity import SourceCapacity
from ingress.relay.loop import Loop
from ingress.relay.names.gateways import Errors, Gateways, Respond
from ingress.relay.names.resolvers import HostServers
from ingress.relay.names.upstream import Upstream
from ingress.relay.names.wire import (
    BAD_VERSION,
    MAX_TCP,
    REFUSED,
    SERVER_FAILURE,
    Malformed,
    Query,
    Records,
    answer,
    encoded_name,
    encoded_records,
    error,
    parse,
)

MAX_FORWARDED = 4096
"""The maximum number of forwarded queries that wait for an answer."""
MAX_FORWARDED_PER_CONTAINER = 1024


class NameServer:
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
        """The keys are network IDs, then encoded names."""
        self._askers: dict[str, Asker] = {}
        self._addresses: dict[str, str] = {}
        """The gateway address of each network. The keys are network IDs."""
        self._own_addresses: frozenset[str] = frozenset()
        self._gateways = Gateways(loop, port, self.respond, changed)

    @property
    def errors(self) -> Errors:
        return self._gateways.errors

    def replace(self, change: NameChange) -> None:
        self._records.clear()
        self._askers.clear()
        self._addresses.clear()
        self.change(change)

    def change(self, change: NameChange) -> None:
        for network_id in change.removed_zones:
            self._records.pop(network_id, None)
            self._addresses.pop(network_id, None)
        for zone in change.zones:
            self._change_zone(zone)
        for network_id, names in change.removed_records.items():
            for name in names:
                self._records.get(network_id, {}).pop(encoded_name(name) or b"", None)
        for address in change.removed_askers:
            self._askers.pop(address, None)
        self._askers.update({asker.address: asker for asker in change.askers})
        self._own_addresses = frozenset(self._addresses.values())
        self._gateways.listen(self._addresses)

    def close(self) -> None:
        self._gateways.close()

    def respond(self, network_id: str, source: str, message: bytes, tcp: bool, respond: Respond) -> None:
        """Call `respond` with the answer, now or later."""
        self.queries += 1
        try:
            query = parse(message)
        except Malformed as problem:
            if problem.code is not None:
                respond(error(message, problem.code))
            return
        asker = self._askers.get(source)
        if asker is None or query.version:
            respond(error(message, REFUSED if asker is None else BAD_VERSION, query))
            return
        found = self._find(network_id, asker, query) if query.internet else None
        if found is not None:
            limit = MAX_TCP if tcp else query.udp_size
            respond(answer(message, query, found, limit, random()))
        else:
            self._forward(message, query, asker, tcp, respond)

    def _find(self, network_id: str, asker: Asker, query: Query) -> Records | None:
        """Return the name's addresses in the container's networks, if any. Search `network_id` first."""
        known = None
        if network_id in asker.network_ids:
            known = self._records[network_id].get(query.name)
            if known and (known.ipv4 or known.ipv6):
                return known
        for other in asker.network_ids:
            found = self._records.get(other, {}).get(query.name)
            if found and (found.ipv4 or found.ipv6):
                return found
            known = known or found
        return known

    def _forward(self, message: bytes, query: Query, asker: Asker, tcp: bool, respond: Respond) -> None:
        servers = self._servers(asker)
        if not servers or self._waiting.full or not self._waiting.admit(asker.address):
            respond(error(message, SERVER_FAILURE, query))
            return
        self.forwarded += 1

        def answered(reply: bytes | None) -> None:
            self._waiting.release(asker.address)
            respond(message[:2] + reply if reply is not None else error(message, SERVER_FAILURE, query))

        self._upstream.ask(message, query, servers, tcp, answered)

    def _servers(self, asker: Asker) -> tuple[str, ...]:
        """Return the servers to which the container's queries are forwarded.

        Leave out the addresses of this server and of the container itself: a query sent there would come back.
        """
        servers = asker.nameservers or self._hosts.addresses()
        return tuple(server for server in servers if server != asker.address and server not in self._own_addresses)

    def _change_zone(self, zone: NameZone) -> None:
        records = self._records.setdefault(zone.network_id, {})
        for name, addresses in zone.records.items():
            encoded = encoded_name(name)
            if encoded is not None:
                records[encoded] = encoded_records(addresses)
        self._addresses[zone.network_id] = zone.gateway
