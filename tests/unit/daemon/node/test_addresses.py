"""Parsing of addresses, and the choice of the address to advertise."""

import pytest

from core.errors import InvalidArgument
from core.host_port import HostPort, parse_host_port
from pyswarm.daemon.node.addresses import bootstrap_address, choose_address, interface_addresses, source_address

ONE = {"lo": ["127.0.0.1"], "eth0": ["192.0.2.7", "2001:db8::7"], "docker0": ["172.17.0.1"], "veth1": ["10.0.0.1"]}


@pytest.mark.parametrize(
    ("text", "parsed"),
    [
        ("192.0.2.1", HostPort("192.0.2.1", 2377)),
        ("192.0.2.1:80", HostPort("192.0.2.1", 80)),
        ("manager-1:65535", HostPort("manager-1", 65535)),
        ("[2001:db8::1]", HostPort("2001:db8::1", 2377)),
        ("[2001:db8::1]:80", HostPort("2001:db8::1", 80)),
        ("2001:db8::1", HostPort("2001:db8::1", 2377)),
    ],
)
def test_address_is_parsed_and_formatted(text: str, parsed: HostPort) -> None:
    assert parse_host_port(text) == parsed
    assert parse_host_port(str(parsed)) == parsed


@pytest.mark.parametrize("text", ["", ":80", "a b", "host/path", "[2001:db8::1", "[2001:db8::1]80", "[]:80"])
def test_malformed_address_is_refused(text: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid address"):
        parse_host_port(text)


@pytest.mark.parametrize("port", ["0", "65536", "-1", "http", "8_0", "٣"])
def test_invalid_port_is_refused(port: str) -> None:
    with pytest.raises(InvalidArgument, match=r"invalid port .* from 1 to 65535"):
        parse_host_port(f"192.0.2.1:{port}")


def test_bootstrap_port_is_one_above_the_managers_port() -> None:
    assert bootstrap_address("192.0.2.1:2377") == "192.0.2.1:2378"
    assert bootstrap_address("[2001:db8::1]") == "[2001:db8::1]:2378"


def test_single_address_is_chosen_and_docker_networks_are_ignored() -> None:
    assert choose_address("", ONE) == HostPort("192.0.2.7", 2377)


@pytest.mark.parametrize("name", ["br-lan", "local0"])
def test_interface_whose_name_resembles_that_of_a_container_network_is_chosen(name: str) -> None:
    interfaces = {"lo": ["127.0.0.1"], "br-0123456789ab": ["172.18.0.1"], name: ["192.0.2.7"]}
    assert choose_address("", interfaces).host == "192.0.2.7"


def test_ambiguous_choice_lists_all_addresses() -> None:
    with pytest.raises(InvalidArgument, match=r"192.0.2.7 on eth0 and 198.51.100.7 on eth1.*--advertise-addr"):
        choose_address("", {**ONE, "eth1": ["198.51.100.7"]})


def test_machine_without_usable_address_is_refused() -> None:
    with pytest.raises(InvalidArgument, match=r"no address that other nodes could reach.*--advertise-addr"):
        choose_address("", {"lo": ["127.0.0.1"]})


@pytest.mark.parametrize(
    ("wanted", "chosen"),
    [
        ("eth0", HostPort("192.0.2.7", 2377)),
        ("eth0:9000", HostPort("192.0.2.7", 9000)),
        ("203.0.113.5", HostPort("203.0.113.5", 2377)),
        ("[2001:db8::9]:9000", HostPort("2001:db8::9", 9000)),
    ],
)
def test_advertise_address_accepts_interface_or_ip_address(wanted: str, chosen: HostPort) -> None:
    """The address may belong to another machine, such as a NAT gateway."""
    assert choose_address(wanted, ONE) == chosen


@pytest.mark.parametrize(
    ("wanted", "complaint"),
    [
        ("eth9", "neither an IP address nor an interface of this machine .*eth0"),
        ("0.0.0.0", "give an address at which other nodes reach this node"),
        ("[::]:2377", "give an address at which other nodes reach this node"),
        ("224.0.0.1", "give an address at which other nodes reach this node"),
    ],
)
def test_unreachable_advertise_address_is_refused(wanted: str, complaint: str) -> None:
    with pytest.raises(InvalidArgument, match=complaint):
        choose_address(wanted, ONE)


def test_interface_addresses_exclude_link_local_addresses() -> None:
    addresses = [address for found in interface_addresses().values() for address in found]
    assert "127.0.0.1" in addresses
    assert not any(address.startswith(("fe80", "169.254.")) for address in addresses)


def test_source_address_follows_the_route_to_a_manager() -> None:
    assert source_address("127.0.0.1:2377") == "127.0.0.1"


def test_source_address_is_empty_without_a_route() -> None:
    assert source_address("no.such.host.invalid:2377") == ""
