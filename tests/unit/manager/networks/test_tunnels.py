"""The keys of encrypted networks: who receives them, and when a node may switch to its next key."""

from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from core.errors import InvalidArgument
from core.model import Network, NetworkPeer, Node, NodeDescription, NodeState, NodeStatus, TaskState
from core.model.tunnels import ADDRESSES, WIREGUARD, Tunnel, TunnelReport
from manager.allocator.tunnels import check_report, with_report, with_switch
from manager.networks.acks import Acks
from manager.networks.key_rotation import SWITCH_LIMIT, KeyRotations
from tests.support.memory.network_world import BACK, FRONT, INGRESS, World, node, peer, task

ABLE = NodeDescription("host", network_features=("overlay", WIREGUARD))
A, B, C, D = (bytes([number]) * 32 for number in range(1, 5))


def encrypted(network: Network) -> Network:
    return replace(network, spec=replace(network.spec, options={"encrypted": ""}))


def stored(world: World, node_id: str) -> Node:
    found = world.tx.node(node_id)
    assert found is not None
    return found


def reported(world: World, node_id: str, *keys: bytes) -> Node:
    return with_report(world.tx, stored(world, node_id), TunnelReport(*keys))


def keys_on(world: World, node_id: str) -> set[bytes]:
    world.check(node_id)
    items = (item for network in world.held[node_id].values() for item in network.values())
    return {item.tunnel.key for item in items if isinstance(item, NetworkPeer) and item.tunnel}


def three_nodes(*networks: Network) -> World:
    """Return the nodes n1, n2 and n3, with the keys A, B and C."""
    world = World(*networks, *(node(name, ABLE) for name in ("n1", "n2", "n3")))
    for name, key in (("n1", A), ("n2", B), ("n3", C)):
        world.put(reported(world, name, key))
    return world


def test_key_keeps_its_address_through_a_rotation() -> None:
    world = three_nodes()
    first = stored(world, "n1").tunnel
    world.put(with_switch(reported(world, "n1", A, D), D))
    both = reported(world, "n1", A, D).tunnel
    assert both == replace(first, next_key=D, next_address=both.next_address, may_switch=True)
    assert ip_address(both.next_address) in ip_network(ADDRESSES)
    assert both.next_address != both.address
    assert reported(world, "n1", D).tunnel == Tunnel(D, both.next_address)
    assert not reported(world, "n1", A, bytes(32)).tunnel.may_switch
    assert not with_switch(reported(world, "n1", A, bytes(32)), D).tunnel.may_switch


def test_address_of_another_node_is_skipped() -> None:
    world = three_nodes()
    preferred = reported(world, "n1", D).tunnel.address
    world.put(replace(stored(world, "n2"), tunnel=Tunnel(B, preferred)))
    assert reported(world, "n1", D).tunnel.address != preferred


@pytest.mark.parametrize("keys", [(b"",), (b"short",), (A, b"short"), (A, A), (B,), (A, B)])
def test_invalid_key_or_key_of_another_node_is_refused(keys: tuple[bytes, ...]) -> None:
    world = three_nodes()
    check_report(world.tx, "n1", TunnelReport(A, D))
    with pytest.raises(InvalidArgument, match="WireGuard key"):
        check_report(world.tx, "n1", TunnelReport(*keys))
    assert reported(world, "n1", B) == stored(world, "n1")


def test_only_nodes_that_share_an_encrypted_network_receive_a_key_until_its_node_is_removed() -> None:
    world = three_nodes(encrypted(BACK), FRONT, INGRESS)
    world.put(task("a", "n1", networks=("back", "front")), task("b", "n2"), task("c", "n3", networks=("front", "ing")))
    assert [keys_on(world, name) for name in ("n1", "n2", "n3")] == [{A, B}, {A, B}, set()]
    assert world.remove(Node, "n2").nodes == {"n1"}
    assert keys_on(world, "n1") == {A}


def test_encrypted_ingress_network_connects_only_nodes_with_tasks_to_all_nodes() -> None:
    world = three_nodes(encrypted(INGRESS))
    assert keys_on(world, "n3") == {C}
    world.put(task("a", "n2", networks=("ing",)))
    assert [keys_on(world, name) for name in ("n1", "n2", "n3")] == [{A, B}, {A, B, C}, {B, C}]


def test_node_that_cannot_encrypt_receives_no_encrypted_network_and_gets_no_connections() -> None:
    world = three_nodes(encrypted(BACK), FRONT, encrypted(INGRESS))
    world.put(task("a", "n1", networks=("back", "ing")), task("b", "n2", TaskState.RUNNING, networks=("back", "front")))
    assert keys_on(world, "n2") == {A, B}
    world.put(replace(stored(world, "n2"), description=node("n2").description))
    assert keys_on(world, "n1") == {A, C}
    assert not peer(world, "b").serving
    assert "n2" not in world.held["n1"]["ing"]
    world.check("n2")
    assert list(world.held["n2"]) == ["front"]
    assert world.table.nodes_of(["back", "ing"]) == {"n1", "n3"}


def test_task_waits_for_the_first_key_of_its_node_and_then_for_its_peers() -> None:
    world = World(encrypted(BACK), FRONT, node("n1", ABLE))
    world.put(task("a", networks=("back", "front")), task("plain", networks=("front",)))
    assert (world.table.waits_for_key("a"), world.table.waits_for_key("plain")) == (True, False)
    assert world.put(reported(world, "n1", A)).starting == {("back",): ["a"]}
    assert not world.table.waits_for_key("a")


def test_task_in_two_rounds_waits_for_both() -> None:
    acks = Acks(0)
    for version in (1, 2):
        acks.begin(version, ["a"], ["n1"], 0)
    for version in (1, 2):
        assert acks.is_waiting("a")
        acks.acked("n1", version, 0)
        assert acks.release(0) == ["a"]
    assert not acks.is_waiting("a")


class Rotating:
    """n1 and n2 share an encrypted network. n3 has none."""

    def __init__(self) -> None:
        self.world = three_nodes(encrypted(BACK))
        self.world.put(task("a", "n1"), task("b", "n2"))
        self.rotations = KeyRotations(self.world.tx, self.world.table, 0)

    def put(self, item: Node) -> None:
        mark = self.world.tx.mark
        self.world.put(item)
        self.rotations.observe(self.world.tx.events_since(mark), 0)

    def ack(self, *node_ids: str) -> None:
        for node_id in node_ids:
            self.rotations.acked(node_id, self.world.table.version)


def test_node_switches_when_its_peers_have_the_next_key_or_are_down() -> None:
    state = Rotating()
    state.ack("n1", "n2")
    state.put(reported(state.world, "n3", C, bytes(32)))
    state.put(reported(state.world, "n1", A, D))
    state.ack("n1")
    assert state.rotations.next_switch(100 * SWITCH_LIMIT) is None
    state.put(replace(stored(state.world, "n2"), status=NodeStatus(NodeState.DOWN)))
    assert state.rotations.next_switch(0) == ("n1", D)


@pytest.mark.parametrize("is_stuck", [False, True])
def test_nodes_switch_one_after_the_other_also_under_a_new_leader(is_stuck: bool) -> None:
    state = Rotating()
    state.put(reported(state.world, "n1", A, D))
    state.put(reported(state.world, "n2", B, bytes(32)))
    state.ack("n1", "n2")
    assert [state.rotations.next_switch(0) for _ in range(2)] == [("n1", D), None]
    state.put(with_switch(stored(state.world, "n1"), D))
    state.rotations = KeyRotations(state.world.tx, state.world.table, 0)
    state.ack("n1", "n2")
    assert state.rotations.next_switch(SWITCH_LIMIT - 1) is None
    if not is_stuck:
        state.put(reported(state.world, "n1", D))
    assert state.rotations.next_switch(SWITCH_LIMIT if is_stuck else 0) == ("n2", bytes(32))
