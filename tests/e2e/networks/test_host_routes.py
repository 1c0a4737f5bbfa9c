"""A node finds the addresses that its host uses or routes to."""

import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from ipaddress import ip_address

import pytest

from core.model import NetworkSettings, Subnet
from tests.support.system.namespaces import Hosts, Namespace, run
from worker.network.host_subnets import diverted, host_routes, host_subnets, overlapping_subnet
from worker.network.plan import bridge_name
from worker.network.state import KnownNetwork

pytestmark = pytest.mark.lab

LINK = "192.168.55.0/24"
GATEWAY = "via 192.168.55.254"


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[Namespace]:
    """Return a host without DNS servers. Its interface `vpn` has no address."""
    monkeypatch.setattr("worker.network.host_subnets.dns_servers", set)
    with ExitStack() as stack:
        made = Hosts(stack).host(1)
        made.ip("link add vpn up type veth")
        made.ip("link set veth0 up")
        yield made


def add_bridge(host: Namespace, name: str, address: str) -> None:
    host.ip(f"link add {name} up type bridge")
    host.ip(f"address add {address} dev {name}")


@pytest.mark.parametrize(
    ("command", "needed"),
    [
        ("address add 10.0.0.5/32 dev eth0", ["10.0.0.5/32"]),
        ("address add 10.0.0.5/32 dev lo", ["10.0.0.5/32"]),
        ("address add 10.0.0.5/24 dev eth0 noprefixroute", ["10.0.0.0/24"]),
        ("address add 10.0.0.5 peer 10.0.0.9 dev vpn", ["10.0.0.5/32", "10.0.0.9/32"]),
        ("route add default via 10.0.0.1 dev eth0 onlink", ["10.0.0.1/32"]),
        ("route add default via 10.0.0.1 dev vpn onlink table 7", ["10.0.0.1/32"]),
        (f"route add default nexthop {GATEWAY} nexthop via 10.0.0.1 dev vpn onlink", ["10.0.0.1/32"]),
        ("route add 10.0.0.0/20 dev vpn", ["10.0.0.0/20"]),
    ],
)
def test_host_needs_its_addresses_links_and_gateways(host: Namespace, command: str, needed: list[str]) -> None:
    host.ip(command)
    assert host.call(host_subnets) == (*needed, LINK)
    assert host.call(overlapping_subnet, "10.0.0.0/24") == needed[0]
    assert host.call(host_routes) == ()


@pytest.mark.parametrize(("read", "expected"), [(host_subnets, (LINK,)), (host_routes, ())])
def test_own_bridge_that_is_created_meanwhile_is_not_reported(host: Namespace, monkeypatch, read, expected) -> None:
    """The node would register again, twice."""
    list_interfaces, numbers = socket.if_nameindex, iter(range(9))

    def list_and_add_bridge() -> list[tuple[int, str]]:
        found, number = list_interfaces(), next(numbers)
        name = bridge_name(f"{number}" * 25)
        run("ip", "link", "add", name, "up", "type", "bridge")
        run("ip", "address", "add", f"10.0.{number}.1/24", "dev", name)
        return found

    with monkeypatch.context() as patch:
        patch.setattr(socket, "if_nameindex", list_and_add_bridge)
        assert host.call(read) == expected


def test_host_needs_its_dns_servers(host: Namespace, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "worker.network.host_subnets.dns_servers", lambda: set(map(ip_address, ("10.0.0.2", "fd00::53")))
    )
    assert host.call(host_subnets) == ("10.0.0.2/32", LINK)
    assert host.call(overlapping_subnet, "10.0.0.0/24") == "10.0.0.2/32"
    assert host.call(overlapping_subnet, "fd00::/64") == "fd00::53/128"


@pytest.mark.parametrize(
    ("route", "reported"),
    [
        (f"10.0.0.0/16 {GATEWAY}", ["10.0.0.0/16"]),
        ("10.0.0.0/24 dev vpn table 51820", ["10.0.0.0/24"]),
        ("blackhole 10.0.0.0/26", ["10.0.0.0/26"]),
        ("10.0.0.0/8 dev vpn", ["10.0.0.0/8"]),
        ("0.0.0.0/1 dev vpn", []),
        ("default dev vpn table 51820", []),
        (f"8.8.8.0/24 {GATEWAY}", []),
    ],
)
def test_route_is_reported_but_forbids_no_network(host: Namespace, route: str, reported: list[str]) -> None:
    host.ip(f"route add {route}")
    assert list(host.call(host_routes)) == reported
    assert host.call(host_subnets) == (LINK,)
    assert host.call(overlapping_subnet, "10.0.0.0/24") == ""


def test_bridges_of_the_engine_are_reported_if_they_are_outside_its_default_pools(host: Namespace) -> None:
    for name, address in {
        "docker0": "10.0.0.1/24",
        "br-0123456789ab": "172.18.0.1/16",
        "psw100000000000": "10.9.0.1/24",
    }.items():
        add_bridge(host, name, address)
    assert host.call(host_routes) == ("10.0.0.0/24",)


def test_default_bridge_of_the_engine_is_reported_inside_its_default_pools_too(host: Namespace) -> None:
    add_bridge(host, "docker0", "172.17.0.1/16")
    assert host.call(host_routes) == ("172.17.0.0/16",)


def test_routing_rule_that_takes_the_packets_of_a_network_is_reported(host: Namespace) -> None:
    networks = {"id": KnownNetwork("id", NetworkSettings("back", 4096, (Subnet("10.9.0.0/24", "10.9.0.1"),)))}

    def problems() -> list[str]:
        return [report.message for report in host.call(list, diverted(networks))]

    host.ip(f"route add 10.0.0.0/8 {GATEWAY}")
    assert problems() == []
    host.ip("link add psw100000000000 type bridge")
    host.ip("address add 10.9.0.1/24 dev psw100000000000")
    assert problems() == [], "the engine is still creating the bridge"
    host.ip("link set psw100000000000 up")
    assert problems() == []
    host.ip("route add 10.0.0.0/8 dev vpn table 52")
    host.ip("rule add priority 5270 lookup 52")
    (problem,) = problems()
    assert problem.startswith("network back: a route of this host takes the packets for its subnet 10.9.0.0/24")
    host.call(run, *re.findall("run `(.+?)`", problem)[0].split())
    assert problems() == []
