from dataclasses import replace

from core.linux.filter_tables import changes
from core.model import NetworkChange, NetworkPeer, NetworkService, NetworkUpdate
from core.model.network import node_mac_address
from tests.unit.worker.network.networks import HERE, known, network, network_id, peer
from worker.network.rules import rules
from worker.network.state import merged

DB = NetworkService("db", ("db",), ("10.0.1.2",))
PEERS = (peer("a", "10.0.1.3"), peer("b", "10.0.1.4", "there"), peer("c", "10.0.1.5", serving=False))
NETWORKS = known(network(1, *PEERS, services=(DB,)), network(2, internal=True))


def test_virtual_ip_forwards_only_to_serving_containers() -> None:
    choice, fallback = rules(NETWORKS, HERE).chains["to_10.0.1.2"]
    assert choice == "dnat ip to numgen random mod 2 map { 0 : 10.0.1.3, 1 : 10.0.1.4 }"
    assert fallback == "dnat ip to 10.0.1.3"


def test_virtual_ip_without_containers_forwards_to_itself() -> None:
    found = rules(known(network(1, services=(DB,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("dnat ip to 10.0.1.2",)


def test_virtual_ip_without_serving_containers_leads_its_own_local_tasks_to_themselves() -> None:
    starting = (peer("a", "10.0.1.3", serving=False), peer("b", "10.0.1.4", "there", serving=False))
    found = rules(known(network(1, *starting, peer("c", "10.0.1.5", service="web"), services=(DB,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("ip saddr 10.0.1.3 dnat ip to 10.0.1.3", "dnat ip to 10.0.1.2")


def test_tasks_of_a_release_reach_its_untested_containers() -> None:
    new = replace(peer("new", "10.0.1.4", "there", serving=False), release_id="2", serves_own_release=True)
    test = replace(peer("test", "10.0.1.5", service="smoke"), release_id="2")
    earlier = replace(peer("proxy", "10.0.1.6", service="web"), release_id="1")
    found = rules(known(network(1, peer("old", "10.0.1.3"), new, test, earlier, services=(DB,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("ip saddr 10.0.1.5 dnat ip to 10.0.1.4", "dnat ip to 10.0.1.3")


def test_old_clients_reach_the_old_containers_while_there_are_some() -> None:
    service = replace(DB, old_clients=("proxy", "far"))
    clients = (peer("proxy", "10.0.1.5", service="web"), peer("far", "10.0.1.6", "there", service="web"))
    new = peer("new", "10.0.1.3")
    old = replace(peer("old", "10.0.1.4", serving=False), serves_old_clients=True)
    found = rules(known(network(1, new, old, *clients, services=(service,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("ip saddr 10.0.1.5 dnat ip to 10.0.1.4", "dnat ip to 10.0.1.3")
    found = rules(known(network(1, new, *clients, services=(service,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("dnat ip to 10.0.1.3",)


def test_only_a_withdrawn_service_loses_the_open_connections_of_clients_that_stay() -> None:
    service = replace(DB, old_clients=("outgoing",))
    old = replace(peer("old", "10.0.1.4", "there", serving=False), serves_old_clients=True)
    staying = peer("staying", "10.0.1.5", service="web")
    others = (peer("outgoing", "10.0.1.6", service="web"), peer("far", "10.0.1.7", "there", service="web"))
    usual = rules(NETWORKS, HERE).chains["forward"]
    found = rules(known(network(1, old, staying, *others, services=(service,))), HERE)
    assert list(found.elements["withdrawn4"]) == ["10.0.1.5 . 10.0.1.4"]
    assert found.chains["forward"] != usual

    switched = network(1, old, staying, peer("new", "10.0.1.3"), services=(service,))
    with_alias = NetworkService("db2", ("db2", "db"), ("10.0.1.9",))
    renamed = network(1, old, staying, peer("new", "10.0.1.3", service="db2"), services=(service, with_alias))
    for replaced in (switched, renamed):
        found = rules(known(replaced), HERE)
        assert (found.elements["withdrawn4"], found.chains["forward"]) == ({}, usual)


def test_virtual_ip_forwards_to_addresses_of_the_same_ip_version() -> None:
    addresses = ("10.0.1.3", "fd00:1::3")
    both = NetworkPeer("a", addresses, HERE, "192.0.2.1", "db", serving=True)
    db = NetworkService("db", ("db",), ("10.0.1.2", "fd00:1::2"))
    found = rules(known(network(1, both, services=(db,))), HERE)
    assert found.chains["to_10.0.1.2"] == ("dnat ip to 10.0.1.3",)
    assert found.chains["to_fd00_1__2"] == ("dnat ip6 to fd00:1::3",)


def test_packets_between_nodes_are_accepted_only_from_nodes_of_the_networks() -> None:
    found = rules(NETWORKS, HERE)
    assert set(found.elements["nodes4"]) == {"192.0.2.1", "192.0.2.2"}
    assert found.chains["from_nodes"] == (
        "ip saddr @nodes4 notrack accept",
        "ip6 saddr @nodes6 notrack accept",
        "udp dport 4789 @th,96,24 { 4097, 4098 } fib daddr type local drop",
    )


def test_rules_apply_to_the_data_path_ports_of_all_networks() -> None:
    change = network(1)
    assert change.settings is not None
    found = rules(known(replace(change, settings=replace(change.settings, data_path_port=4790)), network(2)), HERE)
    assert found.chains["receiving"][:1] == ("udp dport { 4789, 4790 } jump from_nodes",)
    assert found.chains["sending"][0] == "udp dport { 4789, 4790 } jump to_nodes"


def test_only_nodes_and_routers_reach_containers_in_the_ingress_network() -> None:
    entry = NetworkPeer("there", (), "there", "192.0.2.2")
    change = network(1, *PEERS, entry, replace(peer("router", "10.0.1.9", "there"), is_router=True), services=(DB,))
    assert change.settings is not None
    found = rules(known(replace(change, settings=replace(change.settings, ingress=True))), HERE)
    bridge = f'"psw{network_id(1)[:12]}"'
    assert set(found.elements["entries"]) == {
        f"{bridge} . {bridge} . {mac}" for mac in (node_mac_address("there"), "02:42:0a:00:01:09")
    }
    assert not found.elements["same_bridge"]
    assert found.chains["to_10.0.1.2"] == ("dnat ip to 10.0.1.2",)


def test_all_addresses_of_a_published_task_in_internal_networks_are_closed() -> None:
    change = network(1, peer("a", "10.0.1.3"), peer("b", "10.0.1.4"), peer("c", "10.0.1.5"))
    assert change.settings is not None
    networks = known(
        replace(change, settings=replace(change.settings, ingress=True)),
        network(2, peer("a", "10.0.2.3"), peer("b", "10.0.2.4"), internal=True),
        network(3, peer("b", "10.0.3.4")),
    )
    assert set(rules(networks, HERE).elements["closed4"]) == {"10.0.1.3", "10.0.2.3"}


def test_removed_container_changes_only_the_chain_of_its_service() -> None:
    update = NetworkUpdate(changes=(NetworkChange(network_id(1), removed_peers=("b",)),))
    kept = (peer("other", "10.0.1.9", "there", "cache"),)
    before = merged(NETWORKS, NetworkUpdate(changes=(NetworkChange(network_id(1), peers=kept),)))
    lines = changes(rules(before, HERE), rules(merged(before, update), HERE)).splitlines()
    assert lines == ["flush chain inet pyswarm to_10.0.1.2", "add rule inet pyswarm to_10.0.1.2 dnat ip to 10.0.1.3"]
