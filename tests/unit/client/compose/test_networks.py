"""Networks and DNS names of files that were written for Compose."""

import pytest

from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import load
from pyswarm.client.compose.networks import network_bodies
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check

LAN = "networks: {lan: {ipam: {config: [{subnet: 10.7.0.0/24}, {subnet: 'fd00:7::/64'}]}, enable_ipv6: true}}"


def convert(services: str, rest: str = ""):
    """Return the networks by name, the attachments of each service, and the warnings."""
    stack = load(["-"], {}, f"services: {{{services}}}\n{rest}")
    networks = {body["Name"]: body for body in network_bodies(stack, "s")[0]}
    attached = {key: service_body(stack, "s", key)["TaskTemplate"]["Networks"] for key in stack.services}
    return networks, attached, "".join(check(stack))


def test_bridge_network_becomes_an_attachable_overlay_network():
    options = "{com.docker.network.driver.mtu: 1400, com.docker.network.bridge.name: br0}"
    networks, _, warnings = convert(
        "a: {image: x}", f"networks: {{default: {{driver: bridge, driver_opts: {options}}}}}"
    )
    network = networks["s_default"]
    assert (network["Driver"], network["Attachable"]) == ("overlay", True)
    assert network["Options"] == {"com.docker.network.driver.mtu": "1400"}
    assert ":2: networks.default.driver_opts.com.docker.network.bridge.name: ignored" in warnings


def test_driver_for_one_machine_is_refused_with_its_line():
    with pytest.raises(StackError, match=r":2: networks\.default\.driver: macvlan networks do not span nodes"):
        convert("a: {image: x}", "networks: {default: {driver: macvlan}}")


def test_container_name_and_links_are_aliases():
    _, attached, warnings = convert(
        "db: {image: x, container_name: shop-db, networks: [default, other]}, app: {image: x, links: ['db:store', db]}",
        "networks: {other: }",
    )
    assert [item["Aliases"] for item in attached["db"]] == [["db", "shop-db", "store"], ["db", "shop-db"]]
    assert not warnings


def test_link_whose_alias_has_two_meanings_is_refused():
    with pytest.raises(StackError, match=r"services\.c\.links: db also stands for another service: use the name a"):
        convert("a: {image: x}, b: {image: x}, c: {image: x, links: ['a:db']}, d: {image: x, links: ['b:db']}")


def test_service_without_network_is_alone_in_an_internal_network():
    networks, attached, warnings = convert("a: {image: x, network_mode: none}, b: {image: x, network_mode: none}")
    assert attached == {"a": [{"Target": "s_a_isolated"}], "b": [{"Target": "s_b_isolated"}]}
    assert [network["Internal"] for network in networks.values()] == [True, True]
    assert not warnings


def test_fixed_address_is_sent_and_reserved():
    networks, attached, warnings = convert(
        "a: {image: x, networks: {lan: {ipv4_address: 10.7.0.42, ipv6_address: 'fd00:7::2a'}}}", LAN
    )
    assert attached["a"][0]["IPv4Address"] == "10.7.0.42"
    assert [item.get("AuxiliaryAddresses") for item in networks["s_lan"]["IPAM"]["Config"]] == [
        {"s_a": "10.7.0.42"},
        None,
    ]
    assert not warnings


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        ("networks: {lan: {ipv4_address: 10.8.0.2}}", "no subnet in networks.lan.ipam contains this address"),
        ("networks: {lan: {ipv4_address: text}}", "no subnet in networks.lan.ipam contains this address"),
        ("networks: {lan: {ipv4_address: 10.7.0.2}}, scale: 2", "ipv4_address: ignored, because only a replicated"),
        ("networks: {lan: {ipv4_address: 10.7.0.2}}, deploy: {mode: global}", "with one replica"),
        ("networks: {lan: {ipv6_address: 'fd00:7::5'}}", "ipv6_address: ignored, because a task's IPv6 address"),
    ],
)
def test_address_that_cannot_be_fixed_is_ignored_with_a_warning(keys, warning):
    networks, attached, warnings = convert(f"a: {{image: x, {keys}}}", LAN)
    assert warning in warnings
    assert "IPv4Address" not in attached["a"][0]
    assert "AuxiliaryAddresses" not in networks["s_lan"]["IPAM"]["Config"][0]
