"""Which nodes the leader tells to probe each other's UDP port."""

from dataclasses import replace
from random import Random

import pytest

from core.model import NetworkPeer, Node, NodeDescription, NodeState, Task
from core.model.network import PROBES
from core.model.status import NodeReport, ReportCode
from core.model.tunnels import WIREGUARD, Tunnel
from manager.dispatcher.nodes import nat_address
from tests.support.memory.network_world import INGRESS, World, node, task


def probing(name: str, state: NodeState = NodeState.READY) -> Node:
    return node(name, NodeDescription(f"host-{name}", network_features=("overlay", WIREGUARD, PROBES)), state)


def partners(world: World, node_id: str) -> set[str]:
    world.check(node_id)
    held = world.held[node_id][INGRESS.id].values()
    return {item.node_id for item in held if isinstance(item, NetworkPeer) and item.probed_host}


def test_older_nodes_and_nodes_that_are_down_are_not_probed() -> None:
    world = World(INGRESS, probing("a"), probing("b"), probing("c"), node("old"))
    assert (partners(world, "a"), partners(world, "old")) == ({"b", "c"}, set())
    assert "a" in world.put(probing("b", NodeState.DOWN)).nodes
    assert partners(world, "a") == {"c"}
    world.remove(Node, "c")
    assert partners(world, "a") == set()


def test_node_without_the_ingress_network_is_not_probed_until_it_has_it() -> None:
    world, sound = World(INGRESS, probing("a"), probing("b")), probing("b")
    reports = (NodeReport(ReportCode.NO_INGRESS, "another device has its id"),)
    assert "a" in world.put(replace(sound, description=replace(sound.description, reports=reports))).nodes
    assert partners(world, "a") == set()
    world.put(sound)
    assert partners(world, "a") == {"b"}


def test_encrypted_ingress_network_has_partners_too() -> None:
    world = World(replace(INGRESS, spec=replace(INGRESS.spec, options={"encrypted": ""})), probing("a"), probing("b"))
    assert partners(world, "a") == {"b"}


def test_partners_outlast_a_new_copy_of_the_network() -> None:
    world = World(INGRESS, probing("n1"), probing("n2"), task("a", networks=(INGRESS.id,)))
    assert partners(world, "n1") == {"n2"}
    world.remove(Task, "a")
    assert partners(world, "n1") == {"n2"}


def test_each_node_of_a_large_cluster_has_four_mutual_partners_and_learns_of_each_change() -> None:
    rng, names = Random(1), [f"n{number}" for number in range(20)]
    world, down = World(INGRESS, *map(probing, names)), set()
    before = {name: partners(world, name) for name in names}
    for name in rng.choices(names, k=10):
        down ^= {name}
        told = world.put(probing(name, NodeState.DOWN if name in down else NodeState.READY)).nodes
        found = {key: partners(world, key) for key in names}
        assert {key for key in names if found[key] != before[key]} <= told
        assert len(told) <= 5
        assert all(len(found[key]) == (0 if key in down else 4) for key in names)
        assert all(key in found[other] for key in names for other in found[key])
        before = found


def test_in_an_encrypted_cluster_only_partners_and_nodes_behind_a_nat_get_a_tunnel() -> None:
    def with_key(number: int) -> Node:
        return replace(probing(f"n{number}"), tunnel=Tunnel(bytes([number]) * 32, f"100.64.0.{number + 1}"))

    def tunnels(node_id: str) -> set[str]:
        world.check(node_id)
        held = world.held[node_id][INGRESS.id].values()
        return {item.node_id for item in held if isinstance(item, NetworkPeer) and item.tunnel} - {node_id}

    ingress = replace(INGRESS, spec=replace(INGRESS.spec, options={"encrypted": ""}))
    world = World(ingress, *map(with_key, range(10)))
    assert tunnels("n5") == partners(world, "n5") == {"n3", "n4", "n6", "n7"}
    world.put(replace(with_key(0), nat_address="192.0.2.9"))
    assert (len(tunnels("n0")), tunnels("n5") - partners(world, "n5")) == (9, {"n0"})
    world.put(with_key(0))
    assert len(tunnels("n0")) == len(tunnels("n5")) == 4


@pytest.mark.parametrize(
    ("source", "is_nat"),
    [("192.0.2.9", True), ("10.9.0.1", True), ("192.168.1.20", False), ("127.0.0.1", False), ("2001:db8::1", False)],
)
def test_node_is_behind_a_nat_if_it_connects_from_outside_its_subnets(source: str, is_nat: bool) -> None:
    assert nat_address(source, NodeDescription(host_subnets=("192.168.1.0/24",))) == (source if is_nat else "")
