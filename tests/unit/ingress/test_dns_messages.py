"""Tests DNS messages, the JSON format for changes of the name table, and the host's list of DNS servers."""

import json
import os
import select
import socket
from contextlib import suppress
from pathlib import Path

import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from core.model import DNSClient, DNSZone
from ingress.dns.resolvers import HostServers, nameservers
from ingress.dns.server import DNSServer
from ingress.dns.table import (
    EMPTY_TABLE,
    DNSTable,
    dns_change_from_json,
    dns_change_to_json,
    dns_difference,
    dns_table,
)
from ingress.dns.wire import FORMAT_ERROR, NOT_IMPLEMENTED, Malformed, encoded_name, parse
from ingress.io.loop import Loop
from tests.support.ports import free_port

GATEWAY, CONTAINER = "127.0.0.70", "127.0.0.80"


def query(name: str = "web.example.com", kind: str = "A", edns: int = -1) -> bytes:
    return dns.message.make_query(name, kind, use_edns=edns, id=7).to_wire()


@given(st.lists(st.text("aB-9", min_size=1, max_size=63), min_size=1, max_size=3), st.sampled_from([-1, 0]))
def test_valid_queries_are_parsed(labels: list[str], edns: int) -> None:
    name = ".".join(labels)
    parsed = parse(query(name, "AAAA", edns))
    assert (parsed.name, parsed.kind, parsed.extended) == (encoded_name(name), 28, edns == 0)


@given(st.binary(max_size=80))
def test_any_message_is_parsed_or_malformed(message: bytes) -> None:
    with suppress(Malformed):
        assert parse(message).end <= len(message)


@pytest.mark.parametrize(
    ("message", "code"),
    [
        pytest.param(b"", None, id="empty"),
        pytest.param(query()[:11], None, id="short header"),
        pytest.param(dns.message.make_response(dns.message.from_wire(query())).to_wire(), None, id="answer"),
        pytest.param(query()[:2] + b"\x28" + query()[3:], NOT_IMPLEMENTED, id="update"),
        pytest.param(query()[:12], FORMAT_ERROR, id="no question"),
        pytest.param(query()[:-1], FORMAT_ERROR, id="short question"),
        pytest.param(query() + b"\0", FORMAT_ERROR, id="more data"),
        pytest.param(query(edns=0) + b"\0", FORMAT_ERROR, id="more data after options"),
        pytest.param(query()[:5] + b"\2" + query()[6:], FORMAT_ERROR, id="two questions"),
        pytest.param(query()[:12] + b"\xc0\x0c\0\1\0\1", FORMAT_ERROR, id="compressed name"),
        pytest.param(query()[:12] + (b"\x3f" + b"a" * 63) * 4 + b"\0\0\1\0\1", FORMAT_ERROR, id="name of 257 bytes"),
    ],
)
def test_invalid_queries_are_malformed(message: bytes, code: int | None) -> None:
    with pytest.raises(Malformed) as raised:
        parse(message)
    assert raised.value.code == code


@pytest.mark.parametrize("name", ["", ".", "a..b", ".a", "a" * 64, ".".join(["a" * 63] * 4)])
def test_invalid_names_are_not_encoded(name: str) -> None:
    assert encoded_name(name) is None


names = st.dictionaries(
    st.sampled_from(["web", "db", "tasks.web"]), st.sampled_from([(), ("10.0.0.2",), ("fd00::2",), ("web.1.back.",)])
)
zones = st.lists(
    st.builds(DNSZone, st.sampled_from(["net1", "net2"]), st.sampled_from(["10.0.0.1", "10.0.1.1", ""]), names),
    unique_by=lambda zone: zone.id,
)
clients = st.lists(
    st.builds(DNSClient, st.sampled_from(["10.0.0.5", "10.0.0.6"]), st.sampled_from([("net1",), ("net1", "net2")])),
    unique_by=lambda client: client.address,
)
tables = st.builds(lambda zones, clients: dns_table(tuple(zones), tuple(clients)), zones, clients)


@given(tables, tables)
def test_changes_survive_json(old: DNSTable, new: DNSTable) -> None:
    change = dns_difference(old, new)
    assert dns_change_from_json(json.loads(json.dumps(dns_change_to_json(change)))) == change


def test_changes_contain_only_differences() -> None:
    old = dns_table((DNSZone("net1", "10.0.0.1", {"web": ("10.0.0.2",), "db": ("10.0.0.3",), "old": ()}),), ())
    new = dns_table((DNSZone("net1", "10.0.0.1", {"web": ("10.0.0.2",), "db": ("10.0.0.4",)}),), ())
    change = dns_difference(old, new)
    assert change.zones == (DNSZone("net1", "10.0.0.1", {"db": ("10.0.0.4",)}),)
    assert change.removed_records == {"net1": ("old",)}
    assert dns_difference(new, new) == dns_difference(EMPTY_TABLE, EMPTY_TABLE)


@pytest.mark.parametrize(
    "damage",
    [
        {"zones": [["net1", "gateway", {}]]},
        {"zones": [["", "10.0.0.1", {}]]},
        {"zones": [["net1", "10.0.0.1", {"web": ["10.0.0.256"]}]]},
        {"zones": [["net1", "10.0.0.1", []]]},
        {"askers": [["10.0.0.5", ["net1"]]]},
        {"removed_zones": [1]},
        {"removed_records": None},
    ],
)
def test_malformed_changes_are_refused(damage: dict[str, object]) -> None:
    data = {**dns_change_to_json(dns_difference(EMPTY_TABLE, EMPTY_TABLE)), **damage}
    with pytest.raises(InvalidArgument):
        dns_change_from_json(data)


def test_valid_nameservers_of_a_file_are_found() -> None:
    text = "# nameserver 192.0.2.9\nsearch example.com\nnameserver 192.0.2.1\nnameserver\tfe80::1%eth0 # router\n"
    assert nameservers(text + "nameserver name\nnameserver\nnameserver 192.0.2.1") == ("192.0.2.1", "fe80::1%eth0")


def test_changed_list_of_host_servers_is_read_again(tmp_path: Path) -> None:
    path = tmp_path / "resolv.conf"
    servers = HostServers(str(path))
    assert servers.addresses() == ("127.0.0.1",)
    path.write_text("nameserver 192.0.2.1\n")
    assert servers.addresses() == ("192.0.2.1",)
    other = tmp_path / "new"
    other.write_text("nameserver 192.0.2.2\n")
    os.replace(other, path)
    assert servers.addresses() == ("192.0.2.2",)
    path.unlink()
    assert servers.addresses() == ("192.0.2.2",)


def test_container_without_dns_servers_uses_the_dns_servers_of_the_host(tmp_path: Path) -> None:
    """The relay skips GATEWAY, which is its own address, and asks the second server of the host."""
    (tmp_path / "resolv.conf").write_text(f"nameserver {GATEWAY}\nnameserver 127.0.0.90\n")
    port = free_port()
    problems: list[str] = []
    loop = Loop(problems.append)
    server = DNSServer(loop, lambda errors: None, port, HostServers(str(tmp_path / "resolv.conf")))
    table = dns_table((DNSZone("net1", GATEWAY),), (DNSClient(CONTAINER, ("net1",)),))
    server.replace(dns_difference(EMPTY_TABLE, table))
    with socket.socket(type=socket.SOCK_DGRAM) as upstream, socket.socket(type=socket.SOCK_DGRAM) as container:
        upstream.bind(("127.0.0.90", port))
        container.bind((CONTAINER, 0))
        container.sendto(query(), (GATEWAY, port))
        while not select.select([upstream], [], [], 0)[0]:
            loop.turn()
        asked, address = upstream.recvfrom(4096)
        assert dns.message.from_wire(asked).question == dns.message.from_wire(query()).question
        upstream.sendto(dns.message.make_response(dns.message.from_wire(asked)).to_wire(), address)
        while not select.select([container], [], [], 0)[0]:
            loop.turn()
        assert dns.message.from_wire(container.recv(4096)).rcode() == dns.rcode.NOERROR
    server.close()
    assert problems == []
