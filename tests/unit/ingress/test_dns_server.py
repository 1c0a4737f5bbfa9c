"""Real relay processes resolve names. Loopback addresses stand for the containers and gateways."""

import asyncio
import socket
from collections.abc import AsyncIterator

import dns.asyncquery
import dns.edns
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from core.model import DNSClient, DNSZone, NetworkError
from ingress.client import RelayPorts
from ingress.control import Settings
from tests.support.ports import free_port
from tests.support.servers.relays import Relays, relays
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
GATEWAY, OTHER_GATEWAY = "127.0.0.70", "127.0.0.71"
CONTAINER, OTHER_CONTAINER, STRANGER = "127.0.0.80", "127.0.0.81", "127.0.0.82"
LIMIT = 30.0


class Upstream:
    """A DNS server that answers each query for an address with the server's own address."""

    def __init__(self, address: str, port: int, code: dns.rcode.Rcode = dns.rcode.NOERROR) -> None:
        self.address = address
        self.port = port
        self.code = code
        self.texts = 1
        """The number of TXT records in a response. UDP responses with more than one record are truncated."""
        self.queries: list[str] = []
        self.silent = False
        self._transport: asyncio.DatagramTransport | None = None
        self._server: asyncio.Server | None = None

    async def start(self) -> Upstream:
        loop = asyncio.get_running_loop()
        self._transport, _ = await loop.create_datagram_endpoint(lambda: _Datagrams(self), (self.address, self.port))
        self._server = await asyncio.start_server(self._serve, self.address, self.port)
        return self

    def stop(self) -> None:
        assert self._transport is not None
        assert self._server is not None
        self._transport.close()
        self._server.close()

    def respond(self, data: bytes, udp: bool) -> bytes | None:
        query = dns.message.from_wire(data)
        question = query.question[0]
        self.queries.append(f"{question.name.to_text()} {dns.rdatatype.to_text(question.rdtype)}")
        if self.silent:
            return None
        response = dns.message.make_response(query)
        response.set_rcode(self.code)
        if self.code:
            return response.to_wire()
        if question.rdtype == dns.rdatatype.TXT:
            if udp and self.texts > 1:
                response.flags |= dns.flags.TC
            else:
                texts = [f'"{number:0200}"' for number in range(self.texts)]
                response.answer.append(dns.rrset.from_text_list(question.name, 60, "IN", "TXT", texts))
        elif question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(question.name, 60, "IN", "A", self.address))
        return response.to_wire()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        size = int.from_bytes(await reader.readexactly(2), "big")
        if response := self.respond(await reader.readexactly(size), udp=False):
            writer.write(len(response).to_bytes(2, "big") + response)
        writer.close()


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, upstream: Upstream) -> None:
        self._upstream = upstream

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        if response := self._upstream.respond(data, udp=True):
            self._transport.sendto(response, address)


class Node:
    """A relay that serves names on a free port."""

    def __init__(self, cluster: Relays) -> None:
        self.cluster = cluster
        self.port = free_port()
        self.upstreams: list[Upstream] = []

    async def start(self) -> RelayPorts:
        """Start the relay, or take over the running relay, as a daemon does at its start."""
        settings = Settings("127.0.0.2", "127.0.0.2", self.cluster.relay_port, self.port)
        ports = RelayPorts(self.cluster.path(2), self.cluster.issuer.credentials("node2"), settings)
        self.cluster.ports[2] = ports
        await ports.start()
        return ports

    async def upstream(self, number: int, code: dns.rcode.Rcode = dns.rcode.NOERROR) -> Upstream:
        upstream = await Upstream(f"127.0.0.{number}", self.port, code).start()
        self.upstreams.append(upstream)
        return upstream

    async def apply(self, zone: DNSZone, *clients: DNSClient) -> None:
        assert await self.cluster.ports[2].dns.apply((zone,), clients) == ()

    async def ask(
        self,
        name: str,
        kind: str = "A",
        source: str = CONTAINER,
        gateway: str = GATEWAY,
        tcp: bool = False,
        edns: int = -1,
        payload: int = 1232,
    ) -> dns.message.Message:
        query = dns.message.make_query(name, kind, use_edns=edns, payload=payload)
        send = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
        return await send(query, gateway, LIMIT, self.port, source)

    async def addresses(self, name: str, kind: str = "A", source: str = CONTAINER, gateway: str = GATEWAY) -> set[str]:
        response = await self.ask(name, kind, source, gateway)
        assert response.rcode() == dns.rcode.NOERROR
        return {record.address for records in response.answer for record in records}


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    async with relays() as cluster:
        started = Node(cluster)
        await started.start()
        yield started
        for upstream in started.upstreams:
            upstream.stop()


def zone(network: str = "net1", gateway: str = GATEWAY, **records: tuple[str, ...]) -> DNSZone:
    return DNSZone(network, gateway, records)


def client(*networks: str, address: str = CONTAINER, nameservers: tuple[str, ...] = ("127.0.0.99",)) -> DNSClient:
    """Return a container. It always has DNS servers of its own, so that no test asks the DNS servers of this host."""
    return DNSClient(address, networks or ("net1",), nameservers)


async def test_names_resolve_without_regard_to_case_or_a_final_dot(node: Node) -> None:
    await node.apply(DNSZone("net1", GATEWAY, {"web": ("10.0.1.2",), "tasks.web": ("10.0.1.3", "10.0.1.4")}), client())
    for name in ("web", "web.", "WEB", "wEb."):
        assert await node.addresses(name) == {"10.0.1.2"}
    assert await node.addresses("Tasks.Web") == {"10.0.1.3", "10.0.1.4"}


async def test_answer_is_authoritative_and_may_be_cached_for_one_second_at_most(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",)), client())
    response = await node.ask("web")
    assert response.flags & dns.flags.AA
    assert response.answer[0].ttl <= 1


async def test_known_name_has_only_address_records(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",), six=("fd00::2", "10.0.1.3")), client())
    for kind in ("AAAA", "MX", "TXT", "HTTPS"):
        response = await node.ask("web", kind)
        assert (response.rcode(), response.answer) == (dns.rcode.NOERROR, [])
    assert await node.addresses("six", "AAAA") == {"fd00::2"}
    assert await node.addresses("six") == {"10.0.1.3"}


async def test_query_for_a_name_without_addresses_is_not_forwarded(node: Node) -> None:
    upstream = await node.upstream(90)
    await node.apply(zone(web=()), client(nameservers=(upstream.address,)))
    assert await node.addresses("web") == set()
    assert upstream.queries == []


async def test_answer_begins_with_a_random_address(node: Node) -> None:
    addresses = tuple(f"10.0.1.{number}" for number in range(2, 6))
    await node.apply(zone(web=addresses), client())
    seen = set()
    while len(seen) < 4:
        response = await node.ask("web")
        assert {record.address for record in response.answer[0]} == set(addresses)
        seen.add(response.answer[0][0].address)


async def test_long_responses_are_truncated_over_udp_and_complete_over_tcp(node: Node) -> None:
    addresses = {f"10.0.{part}.{number}" for part in range(4) for number in range(1, 251)}
    await node.apply(zone(web=tuple(addresses)), client())
    for edns, payload, count in ((-1, 0, 29), (0, 1232, 73), (0, 65535, 73)):
        response = await node.ask("web", edns=edns, payload=payload)
        assert response.flags & dns.flags.TC
        assert len(response.answer[0]) >= count
        assert len(response.to_wire()) <= (1232 if payload else 512)
    complete = await node.ask("web", tcp=True)
    assert not complete.flags & dns.flags.TC
    assert {record.address for record in complete.answer[0]} == addresses


async def test_queries_with_edns_get_answers_with_edns(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",)), client())
    assert (await node.ask("web", edns=0)).edns == 0
    assert (await node.ask("web")).edns == -1
    assert (await node.ask("web", edns=1)).rcode() == dns.rcode.BADVERS


async def test_only_containers_of_a_network_get_its_names(node: Node) -> None:
    first, second = zone(web=("10.0.1.2",)), zone("net2", OTHER_GATEWAY, db=("10.0.2.2",), web=("10.0.2.3",))
    upstream = await node.upstream(90, dns.rcode.NXDOMAIN)
    both = client("net1", "net2", address=OTHER_CONTAINER, nameservers=(upstream.address,))
    names = node.cluster.ports[2].dns
    assert await names.apply((first, second), (client(nameservers=(upstream.address,)), both)) == ()
    assert (await node.ask("db")).rcode() == dns.rcode.NXDOMAIN
    assert (await node.ask("db", gateway=OTHER_GATEWAY)).rcode() == dns.rcode.NXDOMAIN
    for gateway in (GATEWAY, OTHER_GATEWAY):
        assert await node.addresses("db", source=OTHER_CONTAINER, gateway=gateway) == {"10.0.2.2"}
        assert await node.addresses("web", source=OTHER_CONTAINER, gateway=gateway) == {"10.0.1.2"}
    assert (await node.ask("web", source=STRANGER)).rcode() == dns.rcode.REFUSED


async def test_first_zone_with_the_name_answers_even_without_addresses(node: Node) -> None:
    zones = (zone("stack", "", db=()), zone(db=("10.0.1.2",)))
    assert await node.cluster.ports[2].dns.apply(zones, (client("missing", "stack", "net1"),)) == ()
    assert await node.addresses("db") == set()


async def test_reverse_lookup_returns_the_name(node: Node) -> None:
    records = {"2.1.0.10.in-addr.arpa": ("Web.1.back.",), "3.1.0.10.in-addr.arpa": ("a" * 64 + ".",)}
    await node.apply(DNSZone("net1", GATEWAY, records), client())
    assert str((await node.ask("2.1.0.10.IN-ADDR.arpa", "PTR")).answer[0][0]) == "Web.1.back."
    assert (await node.ask("3.1.0.10.in-addr.arpa", "PTR")).answer == []


async def test_names_in_the_search_domain_are_never_forwarded(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",)), client())
    assert await node.addresses("web.pyswarm.internal") == {"10.0.1.2"}
    for name in ("db.pyswarm.internal", "pyswarm.internal"):
        assert (await node.ask(name)).rcode() == dns.rcode.NXDOMAIN


async def test_no_query_is_forwarded_for_a_container_without_servers(node: Node) -> None:
    await node.apply(zone(), client(nameservers=()))
    assert (await node.ask("example.com")).rcode() == dns.rcode.SERVFAIL
    assert (await node.cluster.ports[2].stats())["names_forwarded"] == 0


async def test_new_names_and_containers_replace_the_old_ones(node: Node) -> None:
    upstream = await node.upstream(90, dns.rcode.NXDOMAIN)
    servers = (upstream.address,)
    await node.apply(zone(web=("10.0.1.2",), db=("10.0.1.3",)), client(nameservers=servers))
    await node.apply(zone(web=("10.0.1.9",), api=("10.0.1.4",)), client(nameservers=servers))
    assert await node.addresses("web") == {"10.0.1.9"}
    assert await node.addresses("api") == {"10.0.1.4"}
    assert (await node.ask("db")).rcode() == dns.rcode.NXDOMAIN
    await node.apply(zone(gateway=OTHER_GATEWAY, web=("10.0.1.9",)), client(address=OTHER_CONTAINER))
    assert await node.addresses("web", source=OTHER_CONTAINER, gateway=OTHER_GATEWAY) == {"10.0.1.9"}
    assert (await node.ask("web", gateway=OTHER_GATEWAY)).rcode() == dns.rcode.REFUSED
    with socket.create_server((GATEWAY, node.port)):
        pass  # the relay does not listen on the old gateway address any more


async def test_names_are_served_while_the_daemon_is_stopped(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",)), client())
    await node.cluster.ports[2].stop()
    assert await node.addresses("web") == {"10.0.1.2"}
    await node.start()
    assert await node.addresses("web") == {"10.0.1.2"}
    await node.apply(zone(web=("10.0.1.3",)), client())
    assert await node.addresses("web") == {"10.0.1.3"}


async def test_restarted_relay_gets_all_names(node: Node) -> None:
    await node.apply(zone(web=("10.0.1.2",)), client())
    await node.cluster.make(2).stop(kill=True)

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((GATEWAY, node.port)) == 0

    await eventually("the new relay serves names", listens)
    assert await node.addresses("web") == {"10.0.1.2"}


async def test_port_in_use_is_reported_and_tried_again(node: Node) -> None:
    names = node.cluster.ports[2].dns
    with socket.create_server((GATEWAY, node.port)):
        text = (
            f"containers cannot look up names at {GATEWAY} port {node.port} of this node: "
            "another program uses this port; stop that program"
        )
        assert await names.apply((zone(web=("10.0.1.2",)),), (client(),)) == (NetworkError("net1", text),)
    await eventually("the names are served", lambda: names.errors == ())
    assert await node.addresses("web") == {"10.0.1.2"}


async def test_unknown_names_are_forwarded(node: Node) -> None:
    upstream = await node.upstream(90)
    await node.apply(zone(web=("10.0.1.2",)), client(nameservers=(upstream.address,)))
    assert await node.addresses("example.com") == {"127.0.0.90"}
    responses = await asyncio.gather(*(node.addresses(f"host{number}.example.com") for number in range(100)))
    assert responses == [{"127.0.0.90"}] * 100


async def test_forwarded_response_that_is_truncated_over_udp_is_complete_over_tcp(node: Node) -> None:
    upstream = await node.upstream(90)
    upstream.texts = 50
    await node.apply(zone(), client(nameservers=(upstream.address,)))
    assert (await node.ask("long.example.com", "TXT")).flags & dns.flags.TC
    assert len((await node.ask("long.example.com", "TXT", tcp=True)).answer[0]) == 50


async def test_next_server_is_asked_if_one_fails_or_does_not_answer(node: Node) -> None:
    silent, failing = await node.upstream(90), await node.upstream(91, dns.rcode.SERVFAIL)
    silent.silent = True
    working = await node.upstream(92)
    servers = (silent.address, "127.0.0.93", failing.address, working.address)
    await node.apply(zone(), client(nameservers=servers))
    assert await node.addresses("example.com") == {"127.0.0.92"}
    assert await node.addresses("example.org") == {"127.0.0.92"}
    assert silent.queries == ["example.com. A"]  # a server that did not answer is asked last
    await node.apply(zone(), client(nameservers=(failing.address,)))
    assert (await node.ask("example.com")).rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("tcp", [False, True])
async def test_query_fails_if_no_server_answers(node: Node, tcp: bool) -> None:
    silent = await node.upstream(90)
    silent.silent = True
    await node.apply(zone(), client(nameservers=(silent.address, "127.0.0.93")))
    assert (await node.ask("example.com", tcp=tcp)).rcode() == dns.rcode.SERVFAIL


async def test_queries_are_not_forwarded_to_this_server_or_to_the_container_itself(node: Node) -> None:
    await node.apply(zone(), client(nameservers=(GATEWAY, CONTAINER)))
    assert (await node.ask("example.com")).rcode() == dns.rcode.SERVFAIL
    assert (await node.cluster.ports[2].stats())["names_forwarded"] == 0


async def test_query_is_not_forwarded_in_an_endless_loop(node: Node) -> None:
    """Two containers are each other's DNS servers, and each passes all queries on to the gateway."""
    passed = []

    class Forwarder(asyncio.DatagramProtocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self.transport = transport

        def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
            passed.append(data)
            self.transport.sendto(data, (GATEWAY, node.port))

    loop = asyncio.get_running_loop()
    transports = [
        (await loop.create_datagram_endpoint(Forwarder, (address, node.port)))[0]
        for address in (CONTAINER, OTHER_CONTAINER)
    ]
    await node.apply(
        zone(), client(nameservers=(OTHER_CONTAINER,)), client(address=OTHER_CONTAINER, nameservers=(CONTAINER,))
    )
    assert (await node.ask("example.com")).rcode() == dns.rcode.SERVFAIL
    assert len(passed) < 100
    for transport in transports:
        transport.close()
