from dataclasses import replace

import pytest

from core.model import NetworkPeer, NetworkService, NetworkUpdate
from tests.unit.worker.network.networks import HERE, known, network, network_id, peer
from worker.network.plan import (
    EMPTY,
    NodeLink,
    bridge_name,
    commands,
    device_name,
    is_isolated,
    mac_address,
    plan,
    skipped_peers,
    without_unusable_peers,
)
from worker.network.state import merged

DB = NetworkService("db", ("db",), ("10.0.1.2",))
NETWORKS = known(network(1, peer("a", "10.0.1.3"), peer("b", "10.0.1.4", "there"), services=(DB,)))
DEVICE = device_name(network_id(1))


def test_link_names_are_as_long_as_the_kernel_allows() -> None:
    assert len(bridge_name(network_id(1))) == len(DEVICE) == 15


def test_mac_address_contains_the_ipv4_address() -> None:
    assert mac_address(("fd00::5", "10.0.1.255")) == "02:42:0a:00:01:ff"


def test_only_containers_of_other_nodes_get_forwarding_entries() -> None:
    wanted = plan(NETWORKS, HERE)
    assert wanted.nodes == {(DEVICE, "02:42:0a:00:01:04"): "192.0.2.2"}
    assert wanted.ports == {(DEVICE, "02:42:0a:00:01:04")}
    assert wanted.neighbours == {(DEVICE, "10.0.1.4"): "02:42:0a:00:01:04"}
    assert wanted.virtual_ips == {("lo", "10.0.1.2")}


@pytest.mark.parametrize(("link", "expected"), [(1500, 1450), (1400, 1350), (9000, 1450)])
def test_mtu_leaves_space_for_the_vxlan_header(link: int, expected: int) -> None:
    assert plan(NETWORKS, HERE, NodeLink(mtu=link)).devices[DEVICE].mtu == expected


def test_ipv6_virtual_ip_is_an_address_of_the_bridge() -> None:
    db = NetworkService("db", ("db",), ("fd00:1::2",))
    before, after = plan(known(network(1)), HERE), plan(known(network(1, services=(db,))), HERE)
    bridge = bridge_name(network_id(1))
    assert commands(before, after).addresses == (f"address replace fd00:1::2/128 dev {bridge} nodad preferred_lft 0",)
    assert commands(after, before).addresses == (f"address delete fd00:1::2/128 dev {bridge}",)


def test_mtu_is_smaller_between_nodes_with_ipv6_addresses() -> None:
    assert plan(NETWORKS, HERE, NodeLink("2001:db8::1")).devices[DEVICE].mtu == 1430


def test_equal_plans_need_no_commands() -> None:
    wanted = plan(NETWORKS, HERE)
    assert not any(commands(wanted, wanted))


def test_moved_container_changes_only_its_own_entries() -> None:
    moved = network(1, peer("b", "10.0.1.4", "there"), peer("a", "10.0.1.3", "there"), services=(DB,))
    before, after = plan(NETWORKS, HERE), plan(known(moved), HERE)
    links, forwarding, addresses = commands(before, after)
    assert links == ()
    assert forwarding == (
        f"fdb replace 02:42:0a:00:01:03 dev {DEVICE} dst 192.0.2.2 self permanent",
        f"fdb replace 02:42:0a:00:01:03 dev {DEVICE} master static",
    )
    assert addresses == (f"neigh replace 10.0.1.3 lladdr 02:42:0a:00:01:03 dev {DEVICE} nud permanent",)


def test_replaced_device_gets_all_its_entries_again() -> None:
    before, after = plan(NETWORKS, HERE, NodeLink(mtu=1500)), plan(NETWORKS, HERE, NodeLink(mtu=1400))
    links, forwarding, addresses = commands(before, after)
    assert links[0] == f"link delete {DEVICE}"
    assert (len(forwarding), len(addresses)) == (3, 1)


def test_removed_network_needs_only_the_removal_of_its_device_and_routes() -> None:
    gone = merged(NETWORKS, NetworkUpdate(complete=True))
    links, forwarding, addresses = commands(plan(NETWORKS, HERE), plan(gone, HERE))
    assert links == (f"link delete {DEVICE}",)
    assert forwarding == ()
    assert addresses == ("route delete local 10.0.1.2 dev lo table local proto 140",)
    assert plan(gone, HERE) == EMPTY


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("address", ["2001:db8::3", "127.0.0.1", "0.0.0.0", "224.0.0.1", "fe80::1%eth0", "w1.example"])
def test_peer_with_an_unusable_address_is_skipped(address: str, is_encrypted: bool) -> None:
    odd = replace(peer("c", "10.0.1.5"), node_id="odd", node_addr=address)
    change = network(1, peer("a", "10.0.1.3"), peer("b", "10.0.1.4", "there"), odd)
    change = replace(change, settings=replace(change.settings, options={"encrypted": "true"} if is_encrypted else {}))
    (usable,) = without_unusable_peers(known(change), HERE).values()
    fits_the_tunnel = is_encrypted and address == "2001:db8::3"
    expected = ["a", "b", "c"] if fits_the_tunnel else ["a", "b"]
    assert list(usable.peers) == [backend.task_id for backend in usable.backends("db")] == expected


@pytest.mark.parametrize(("others", "expected"), [("6", False), ("66", True), ("664", False), ("", False)])
def test_node_is_isolated_if_it_skips_all_of_several_nodes(others: str, expected: bool) -> None:
    addresses = {"4": "192.0.2.2", "6": "2001:db8::2"}
    nodes = (NetworkPeer(f"n{n}", node_id=f"n{n}", node_addr=addresses[version]) for n, version in enumerate(others))
    described = known(network(1, peer("a", "10.0.1.3"), *nodes))
    assert is_isolated(described, without_unusable_peers(described, HERE), HERE) is expected


def test_skipped_task_is_named_so_that_ports_and_routes_avoid_it() -> None:
    odd = NetworkPeer("odd", ("10.0.1.4",), "other", "2001:db8::2")
    described = known(network(1, peer("a", "10.0.1.3"), odd))
    (network_id,) = described
    assert skipped_peers(described, without_unusable_peers(described, HERE)) == {(network_id, "odd")}
