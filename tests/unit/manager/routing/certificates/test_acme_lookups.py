"""Lookups with a resolver whose cache is outdated, and two name servers, all on loopback."""

import asyncio
from contextlib import ExitStack

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from manager.routing.certificates.acme.failure import Failure
from manager.routing.certificates.acme.lookups import Lookups
from tests.support.ports import free_port


class Server(asyncio.DatagramProtocol):
    def __init__(self, flags: int) -> None:
        self.records: dict[tuple[str, str], list[str]] = {}
        self.flags = flags
        self.code = dns.rcode.NOERROR

    def connection_made(self, transport) -> None:
        self.transport = transport

    def datagram_received(self, data, address) -> None:
        query = dns.message.from_wire(data)
        response, question = dns.message.make_response(query), query.question[0]
        response.flags |= self.flags
        response.set_rcode(self.code)
        for kind in (question.rdtype.name, "CNAME"):
            if values := self.records.get((question.name.to_text(True), kind)):
                response.answer.append(dns.rrset.from_text_list(question.name, 60, "IN", kind, values))
        self.transport.sendto(response.to_wire(), address)


@pytest.fixture
async def world():
    port, servers = free_port(), (Server(dns.flags.RA), Server(dns.flags.AA), Server(dns.flags.AA))
    servers[0].records = {
        ("example.com", "NS"): ["ns1.example.com.", "ns2.example.com."],
        ("ns1.example.com", "A"): ["127.0.0.2"],
        ("ns2.example.com", "A"): ["127.0.0.3"],
        ("a.example.com", "A"): ["192.0.2.1"],
        ("lb.example.net", "A"): ["192.0.2.7"],
    }
    with ExitStack() as stack:
        for number, server in enumerate(servers, 1):
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_datagram_endpoint(lambda s=server: s, (f"127.0.0.{number}", port))
            stack.callback(transport.close)
        yield Lookups([f"127.0.0.1:{port}"], port), *servers


async def test_a_new_record_counts_once_all_name_servers_have_it_whatever_the_resolver_has_cached(world):
    lookups, _, first, second = world
    records = {("a.example.com", "A"): ["192.0.2.2"], ("a.example.com", "TXT"): ["new", "other"]}
    first.records = records
    assert (await lookups.addresses("a.example.com"), await lookups.has_text("a.example.com", "new")) == ([], False)
    second.records = records
    assert await lookups.addresses("a.example.com") == ["192.0.2.2"]
    assert await lookups.has_text("a.example.com", "new")


async def test_an_alias_is_followed_into_another_zone(world):
    lookups, _, first, second = world
    first.records = second.records = {("a.example.com", "CNAME"): ["lb.example.net."]}
    assert await lookups.addresses("a.example.com") == ["192.0.2.7"]


async def test_the_resolver_replaces_name_servers_that_refuse_and_its_failure_is_explained(world):
    lookups, resolver, first, second = world
    first.code = second.code = dns.rcode.REFUSED
    assert await lookups.addresses("a.example.com") == ["192.0.2.1"]
    resolver.code = dns.rcode.SERVFAIL
    with pytest.raises(Failure, match="--acme-resolver"):
        await lookups.addresses("a.example.com")
