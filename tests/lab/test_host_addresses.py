"""A node finds its address and its link to the other nodes, in all forms in which a host can have an address."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from pyswarm.node.addresses import HostPort, choose_address, interface_addresses, without_alias
from tests.support.namespaces import Hosts, Namespace
from worker.network.plan import NodeLink
from worker.network.uplink import link_with

pytestmark = pytest.mark.lab

OWN, OTHER = "198.51.100.7", "192.168.55.2"
LABELLED = f"address add {OWN}/24 dev eth0 label eth0:1"
VPN = ("link add vpn mtu 1280 up type veth", "link set veth0 up")


@pytest.fixture
def host() -> Iterator[Namespace]:
    """Return a host with the address 192.168.55.1 on eth0, which has an MTU of 1400 and the default route."""
    with ExitStack() as stack:
        made = Hosts(stack).host(1)
        made.ip("link set eth0 mtu 1400")
        made.ip("route add default via 192.168.55.254")
        yield made


def configure(host: Namespace, *commands: str) -> None:
    for command in commands:
        host.ip(command)


def advertised(host: Namespace, wanted: str) -> HostPort:
    return choose_address(host.call(without_alias, wanted), host.call(interface_addresses))


@pytest.mark.parametrize(
    ("commands", "mtu"),
    [
        pytest.param([LABELLED], 1400, id="label"),
        pytest.param(["address add 198.51.100.1/24 dev eth0", f"address add {OWN}/24 dev eth0"], 1400, id="secondary"),
        pytest.param([*VPN, f"address add {OWN} peer 198.51.100.9 dev vpn"], 1280, id="point-to-point"),
        pytest.param(
            ["link add eth0.7 link eth0 mtu 1300 type macvlan", f"address add {OWN}/24 dev eth0.7 label eth0.7:db"],
            1300,
            id="label on a stacked interface",
        ),
        pytest.param([f"address add {OWN}/32 dev lo"], 1400, id="lo"),
    ],
)
@pytest.mark.parametrize("other", ["", OTHER], ids=["alone", "with another node"])
def test_link_has_the_mtu_of_the_interface_that_carries_the_packets(
    host: Namespace, commands: list[str], mtu: int, other: str
) -> None:
    configure(host, *commands)
    assert host.call(link_with, OWN, other) == NodeLink(OWN, mtu)


def test_link_behind_a_nat_has_the_mtu_of_the_route_to_the_other_nodes(host: Namespace) -> None:
    configure(host, *VPN, "route add 203.0.113.0/25 dev vpn", "route add 203.0.113.128/25 dev eth0 mtu 1350")
    mtus = {"": 1400, OTHER: 1400, "203.0.113.1": 1280, "203.0.113.129": 1350, "node2.example": 1400}
    assert {other: host.call(link_with, OWN, other) for other in mtus} == {
        other: NodeLink("", mtu) for other, mtu in mtus.items()
    }


def test_link_behind_a_nat_has_the_smallest_mtu_of_a_multipath_route(host: Namespace) -> None:
    configure(host, *VPN, "route replace default nexthop via 192.168.55.254 nexthop dev vpn")
    assert host.call(link_with, OWN) == NodeLink("", 1280)


def test_ipv6_address_is_found_in_any_spelling(host: Namespace) -> None:
    host.ip("address add 2001:db8::a/64 dev eth0 nodad")
    assert host.call(link_with, "2001:DB8:0::A") == NodeLink("2001:DB8:0::A", 1400)


@pytest.mark.parametrize(
    ("wanted", "chosen"),
    [
        ("", HostPort("192.168.55.1", 2377)),
        ("eth0", HostPort("192.168.55.1", 2377)),
        ("eth0:4000", HostPort("192.168.55.1", 4000)),
        ("eth0:1", HostPort(OWN, 2377)),
        ("eth0:1:4000", HostPort(OWN, 4000)),
        ("enx0123456789abcdef", HostPort("192.168.55.1", 2377)),
        ("enx0123456789abcdef:4000", HostPort("192.168.55.1", 4000)),
    ],
)
def test_address_is_chosen_by_interface_label_or_altname(host: Namespace, wanted: str, chosen: HostPort) -> None:
    configure(host, "address flush dev eth0", LABELLED, "address add 192.168.55.1/24 dev eth0")
    host.ip("link property add dev eth0 altname enx0123456789abcdef")
    assert advertised(host, wanted) == chosen


def test_point_to_point_interface_advertises_its_own_end(host: Namespace) -> None:
    configure(host, *VPN, f"address add {OWN} peer 198.51.100.9 dev vpn")
    assert advertised(host, "vpn").host == OWN


def test_deprecated_ipv6_address_is_not_advertised(host: Namespace) -> None:
    host.ip("address flush dev eth0")
    configure(host, "address add 2001:db8::1/64 dev eth0", "address add 2001:db8::2/64 dev eth0 preferred_lft 0")
    assert advertised(host, "eth0").host == "2001:db8::1"
