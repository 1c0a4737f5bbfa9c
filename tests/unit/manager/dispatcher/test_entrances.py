"""Which nodes receive the entrances of the ingress network.

Each node is an entrance: it forwards connections to published ports.
"""

from dataclasses import replace

import pytest

from core.model import (
    Network,
    NetworkPeer,
    Node,
    NodeDescription,
    NodeState,
    TaskState,
)
from manager.distribution import change_log
from manager.distribution.network_state import Effect
from tests.support.instructions import count_instructions
from tests.support.network_world import INGRESS, OVERLAY, World, node, peer, task


def test_every_node_that_supports_networks_receives_the_ingress_network() -> None:
    world = World(node("n1"), node("n2"), node("old", NodeDescription("old", level=1)))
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


@pytest.fixture
def large_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "LARGE_CLUSTER", 0)


def test_all_nodes_of_a_small_cluster_receive_all_entrances_of_the_ingress_network() -> None:
    world = World(INGRESS, node("n1"), node("n2"))
    world.updates("n1")
    assert world.put(node("n3")) == Effect(nodes={"n3"}, others={"n1", "n2"})
    world.check("n1")
    assert world.held["n1"]["ing"].keys() == {"settings", "n1", "n2", "n3"}


@pytest.mark.usefixtures("large_cluster")
def test_nodes_with_published_tasks_receive_all_entrances_of_the_ingress_network() -> None:
    world = World(node("n1"), node("n2"), node("n3"), node("old", NodeDescription("old", level=1)))
    world.put(INGRESS)
    world.put(node("n2", state=NodeState.DOWN), task("a", networks=("ing",)))
    world.check("n1")
    assert peer(world, "n2", "ing") == NetworkPeer("n2", node_id="n2", node_addr="addr-n2")
    assert world.held["n1"]["ing"].keys() == {"settings", "a", "n1", "n2", "n3"}
    effect = world.put(node("n2", replace(OVERLAY, data_path_addr="192.0.2.7")), node("old"))
    assert effect == Effect(nodes={"n2", "old"}, others={"n1"}), "n3 needs neither entrance"
    world.check("n1")
    assert peer(world, "n2", "ing").node_addr == "192.0.2.7"
    assert "old" in world.held["n1"]["ing"]
    world.remove(Node, "n2")
    world.check("n1")
    assert "n2" not in world.held["n1"]["ing"]


@pytest.mark.usefixtures("large_cluster")
def test_other_nodes_receive_their_own_entrance_and_those_of_nodes_with_published_tasks() -> None:
    world = World(INGRESS, node("n1"), node("n2"), node("n3"))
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
        assert world.held["n1"]["ing"].keys() - {"settings"} == received
    world.put(node("n1", replace(OVERLAY, data_path_addr="192.0.2.7")))
    world.check("n1")
    assert peer(world, "n1", "ing").node_addr == "192.0.2.7"


@pytest.mark.usefixtures("large_cluster")
def test_entrances_are_not_encoded_again_for_each_node_with_a_published_task() -> None:
    def encoding_work(count: int) -> int:
        world = World(INGRESS, *(node(f"n{number}") for number in range(count)))
        world.put(task("a", "n0", networks=("ing",)))
        world.updates("n0")
        world.put(task("b", "n1", networks=("ing",)))
        return count_instructions(lambda: world.updates("n1"))["_codec.<locals>.encode_object"]

    assert 0 < encoding_work(20) == encoding_work(200)
