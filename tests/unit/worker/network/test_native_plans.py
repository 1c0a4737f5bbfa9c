"""The decisions about a task's network on a node without an engine."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from core.model import DNSConfig, PortConfig, Protocol, PublishMode, Subnet
from worker.executor.native.network import names, plan, record
from worker.network import Attachment
from worker.network.dns.resolvers import outside_servers
from worker.task_errors import TaskError


def attachment(number: int, internal: bool = False, ipv6: bool = False) -> Attachment:
    subnets = (Subnet(f"fd00:{number}::/64", f"fd00:{number}::1"), Subnet(f"10.0.{number}.0/24", f"10.0.{number}.1"))
    addresses = (f"10.0.{number}.9", *[f"fd00:{number}::9"] * ipv6)
    return Attachment("", addresses, "mac", "", internal=internal, bridge=f"psw{number}", subnets=subnets)


@pytest.mark.parametrize(
    ("attachments", "expected"),
    [
        ([attachment(1), attachment(2, ipv6=True)], ("10.0.1.1", "fd00:2::1")),
        ([attachment(1), attachment(2, internal=True, ipv6=True)], ("10.0.1.1",)),
        ([attachment(1, internal=True, ipv6=True), attachment(2, internal=True)], ("10.0.1.1", "fd00:1::1")),
    ],
)
def test_default_routes_use_internal_networks_only_if_there_is_no_other(
    attachments: list[Attachment], expected: tuple[str, ...]
) -> None:
    assert plan.gateways(attachments) == expected


def test_default_bridge_avoids_the_subnets_of_the_host() -> None:
    assert plan.default_subnet([IPv4Network("172.17.0.2/32")]) == Subnet("172.17.16.0/20", "172.17.16.1")
    assert plan.default_subnet([IPv4Network("172.16.0.0/12")]).subnet == "192.168.192.0/20"
    with pytest.raises(TaskError, match="ip link add psw0"):
        plan.default_subnet([IPv4Network("0.0.0.0/0")])


def test_full_default_bridge_refuses_a_task() -> None:
    subnet = Subnet("172.30.0.0/30", "172.30.0.1")
    assert plan.default_attachment(subnet, ()).addresses == ("172.30.0.2",)
    with pytest.raises(TaskError, match="put the service into a network"):
        plan.default_attachment(subnet, {"172.30.0.2"})


def test_record_is_read_as_written_and_a_cut_one_counts_as_missing(tmp_path: Path) -> None:
    port = PortConfig("dns", Protocol.UDP, 53, 5353, PublishMode.HOST, "127.0.0.1")
    written = record.Record(plan.links("task", [attachment(1, ipv6=True), attachment(2)]), (port,))
    assert written.links[0].addresses == ("10.0.1.9/24", "fd00:1::9/64")
    assert len({link.name for link in written.links}) == 2
    record.save(tmp_path, written)
    assert record.load(tmp_path) == written
    (file,) = tmp_path.iterdir()
    file.write_bytes(file.read_bytes()[:-1])
    assert record.load(tmp_path) == record.Record()


def test_hosts_has_the_extra_lines_and_the_names_of_the_task() -> None:
    extra = ("10.9.0.1 db db.local", "host-gateway node")
    assert names.hosts("::1 localhost", extra, "172.30.0.1", ["10.0.1.9"], "web", "example.org").splitlines() == [
        "::1 localhost",
        "10.9.0.1\tdb",
        "10.9.0.1\tdb.local",
        "172.30.0.1\tnode",
        "10.0.1.9\tweb.example.org web",
    ]


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        (DNSConfig(), "nameserver 127.0.0.11\nsearch lan\noptions edns0 ndots:0\n"),
        (
            DNSConfig(("10.0.1.2",), (".",), ("ndots:2",)),
            "nameserver 127.0.0.11\nnameserver 10.0.1.2\noptions ndots:2\n",
        ),
    ],
)
def test_task_in_a_network_asks_127_0_0_11_first(own: DNSConfig, expected: str) -> None:
    defaults = DNSConfig(("192.0.2.53",), ("lan",), ("edns0",))
    assert names.resolv_conf(names.with_resolver(own, defaults), defaults) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"etc/resolv.conf": "nameserver 192.0.2.9\nnameserver fd00::1\nnameserver 192.0.2.1"}, "192.0.2.9 192.0.2.1"),
        ({"run/systemd/resolve/resolv.conf": "nameserver 192.0.2.9\nnameserver 192.0.2.1"}, "192.0.2.9 192.0.2.1"),
        ({"etc/dnsmasq.conf": "server=192.0.2.7"}, "192.0.2.7"),
        ({}, ""),
    ],
)
def test_task_without_networks_gets_the_servers_behind_a_stub(
    tmp_path: Path, files: dict[str, str], expected: str
) -> None:
    for name, text in ({"etc/resolv.conf": "nameserver 127.0.0.53"} | files).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert outside_servers(tmp_path) == tuple(expected.split())
