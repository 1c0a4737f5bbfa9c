"""Which nodes receive the endpoints of the ingress network.

Each node is an endpoint: it forwards connections to published ports.
"""

from dataclasses import replace

from core.model import (
    Network,
    NetworkPeer,
    Node,
    NodeDescription,
    NodeState,
    TaskState,
)
from manager.networks.network_state import Effect
from tests.support.instructions import count_instructions
from tests.support.memory.network_world import INGRESS, OVERLAY, World, node, peer, task

SAMPLES = node("m1"), node("m2")
"""The nodes with the lowest ids, whose endpoints all nodes receive."""


def test_every_node_that_supports_networks_receives_the_ingress_network() -> None:
    world = World(node("n1"), node("n2"), node("old", NodeDescription("old")))
    for node_id in ("n1", "n2", "old"):
        world.updates(node_id)
    assert world.put(INGRESS).nodes == {"n1", "n2"}
    effect = world.put(task("a", networks=("ing",)))
    assert effect == Effect(nodes={"n1"}, others={"n2"})
    assert world.update("old") is None
    for node_id in ("n1", "n2"):
        world.check(node_id)
        assert list(world.held[node_id]) == ["ing"]
    assert world.remove(Network, "ing").nodes == {"n1", "n2"}
    for node_id in ("n1", "n2"):
        world.check(node_id)
        assert not world.held[node_id]


def test_nodes_with_published_tasks_receive_all_endpoints_of_the_ingress_network() -> None:
    world = World(*SAMPLES, node("n1"), node("n2"), node("n3"), node("old", NodeDescription("old")))
    world.put(INGRESS)
    world.put(node("n2", state=NodeState.DOWN), task("a", networks=("ing",)))
    world.check("n1")
    assert peer(world, "n2", "ing") == NetworkPeer("n2", node_id="n2", node_addr="addr-n2")
    assert world.held["n1"]["ing"].keys() == {"settings", "a", "m1", "m2", "n1", "n2", "n3"}
    effect = world.put(node("n2", replace(OVERLAY, data_path_addr="192.0.2.7")), node("old"))
    assert effect == Effect(nodes={"n2", "old"}, others={"n1"}), "n3 needs neither endpoint"
    world.check("n1")
    assert peer(world, "n2", "ing").node_addr == "192.0.2.7"
    assert "old" in world.held["n1"]["ing"]
    world.remove(Node, "n2")
    world.check("n1")
    assert "n2" not in world.held["n1"]["ing"]


def test_other_nodes_receive_their_own_endpoint_and_those_of_nodes_with_published_tasks() -> None:
    world = World(INGRESS, *SAMPLES, node("n1"), node("n2"), node("n3"))
    for items, received in (
        ((), {"n1"}),
        ((task("a", "n2", networks=("ing",)),), {"n1", "n2", "a"}),
        ((task("b", "n1", networks=("ing",)),), {"n1", "n2", "n3", "a", "b"}),
        ((task("b", "n1", TaskState.FAILED, networks=("ing",)),), {"n1", "n2", "a"}),
        ((task("a", "n2", TaskState.FAILED, networks=("ing",)),), {"n1"}),
    ):
        world.put(*items)
        for node_id in ("n1", "n2", "n3"):
            world.check(node_id)
        assert world.held["n1"]["ing"].keys() == {"settings", "m1", "m2", *received}
    world.put(node("n1", replace(OVERLAY, data_path_addr="192.0.2.7")))
    world.check("n1")
    assert peer(world, "n1", "ing").node_addr == "192.0.2.7"


def test_every_node_knows_another_node_before_any_task_runs() -> None:
    """Otherwise a node would not report that its firewall closes the ports between nodes."""
    world, present = World(INGRESS), set[str]()
    for node_id in ("n3", "n4", "n5", "n2", "n1", "n2", "n1", "n3", "n3", "n5"):
        effect = world.remove(Node, node_id) if node_id in present else world.put(node(node_id))
        present ^= {node_id}
        for item in effect.nodes | effect.others:
            world.updates(item)
        for item in present:
            assert world.held[item]["ing"].keys() == {"settings", item, *sorted(present)[:2]}
            world.check(item)


def test_endpoints_are_not_encoded_again_for_each_node_with_a_published_task() -> None:
    def encoding_work(count: int) -> int:
        world = World(INGRESS, *(node(f"n{number}") for number in range(count)))
        world.put(task("a", "n0", networks=("ing",)))
        world.updates("n0")
        world.put(task("b", "n1", networks=("ing",)))
        return count_instructions(lambda: world.updates("n1"))["_codec.<locals>.encode_object"]

    assert 0 < encoding_work(20) == encoding_work(200)
