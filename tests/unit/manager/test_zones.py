"""What the leader does with the nodes' zones: it tells the nodes, spreads tasks, and predicts the loss of a zone."""

from collections import Counter
from dataclasses import replace
from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.clock import MILLISECOND
from core.model import NodeSpec, Placement, Service, ServiceSpec
from core.settings.zones import PREFER_ZONE, ZONE
from manager.finding import Code, SubjectKind
from tests.support.memory.explaining import risks
from tests.support.memory.layouts import deploy, moves
from tests.support.memory.network_world import BACK, INGRESS, World, node, peer, task
from tests.support.memory.scheduling import RACK, Scheduling, by_label, put_nodes
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, copy_to_standby, mount, using


def test_nodes_learn_of_a_new_zone_and_of_a_service_that_ignores_zones():
    service = Service("db", spec=ServiceSpec(name="db"))
    world = World(BACK, INGRESS, service, node("n1"), node("n2"), task("a"), task("b", "n2"))
    world.check("n2")
    world.put(replace(node("n1"), spec=NodeSpec(labels={ZONE: "north"})))
    for node_id in ("n1", "n2"):
        world.check(node_id)
    assert (peer(world, "a", node_id="n2").zone, peer(world, "n1", "ing").zone) == ("north", "north")

    world.put(replace(service, spec=ServiceSpec(name="db", labels={PREFER_ZONE: "false"})))
    world.check("n2")
    assert peer(world, "a", node_id="n2").zone == ""


@pytest.mark.parametrize(("replicas", "at_home"), [(2, 1), (5, 1), (6, 2), (10, 2)])
def test_each_zone_gets_a_replica_first_but_no_node_gets_two_while_another_has_none(replicas: int, at_home: int):
    stage = Scheduling()
    put_nodes(stage, 4, **{ZONE: "rented"})
    put_nodes(stage, 1, **{ZONE: "home"})
    stage.waiting("web", replicas)
    stage.run()
    assert by_label(stage, "web", ZONE) == {("rented",): replicas - at_home, ("home",): at_home}
    assert len(stage.where("web")) == min(replicas, 5)


def test_preferences_replace_the_zones():
    stage = Scheduling()
    put_nodes(stage, 1, rack="1", **{ZONE: "north"})
    put_nodes(stage, 1, rack="2", **{ZONE: "north"})
    put_nodes(stage, 2, rack="2", **{ZONE: "south"})
    stage.waiting("web", 6, preferences=[RACK])
    stage.run()
    assert by_label(stage, "web", "rack") == {("1",): 3, ("2",): 3}


def with_zones(**zones: str) -> VolumeCluster:
    cluster = VolumeCluster()
    for name, zone in zones.items():
        cluster.change_node(name, spec=NodeSpec(labels={ZONE: zone}))
    return cluster


def of_zones(cluster: VolumeCluster, managers: str) -> list[str]:
    found = (item for item in risks(cluster, managers) if item.subject.kind is SubjectKind.ZONE)
    return [f"{item.subject.name}: {item.message}" for item in found]


def test_loss_of_a_zone_costs_what_only_its_nodes_can_run_and_maybe_the_quorum():
    cluster = with_zones(a="north", b="north", c="south")
    cluster.deploy(spec(2, name="anywhere"))
    cluster.deploy(spec(2, name="northern", placement=Placement((f"node.labels.{ZONE}==north",))))
    down, quorum = of_zones(cluster, managers="c")
    assert down.startswith("north: northern stays down: ")
    assert quorum == "north: the quorum holds"
    assert of_zones(cluster, managers="abc")[-1].startswith("north: the quorum is lost")


def test_standby_copy_in_the_zone_of_its_volume_is_a_warning():
    cluster = VolumeCluster()
    cluster.deploy(using(mount(standby="30s")))
    home, place = cluster.volume().node_id, copy_to_standby(cluster)
    (third,) = set("abc") - {home, place}

    def warnings(neighbour: str) -> list[str]:
        for name in "abc":
            cluster.change_node(name, spec=NodeSpec(labels={ZONE: "north" if name in (home, neighbour) else "south"}))
        return [item.message for item in risks(cluster) if item.subject.kind is SubjectKind.ZONE and item.is_problem]

    assert (warnings(place), warnings(third)) == (["volume data has no copy outside the zone"], [])


@given(st.fixed_dictionaries({name: st.integers(0, 3) for name in ("a1", "a2", "a3", "b1", "c1", "c2")}))
def test_rebalance_evens_the_nodes_and_then_the_zones(counts: dict[str, int]):
    tx, service = deploy(counts)
    for item in list(tx.nodes()):
        tx.change(item, spec=NodeSpec(labels={ZONE: item.id[0]}))
    _, after = moves(tx, service)
    zones = Counter(name[0] for name in after.elements())
    for source, target in permutations(counts, 2):
        assert after[source] - after[target] <= 1
        if after[source] > after[target]:
            assert zones[source[0]] - zones[target[0]] <= 1


def test_zone_with_all_nodes_is_no_risk_of_its_own():
    assert of_zones(with_zones(a="north", b="north", c="north"), managers="a") == []


def test_zones_are_suggested_until_the_far_nodes_have_them():
    cluster = VolumeCluster()

    def suggestions() -> list[str]:
        return [item.message for item in risks(cluster) if item.code is Code.ZONES]

    assert suggestions() == []
    description = replace(cluster.node("a").description, hostname="home", far_nodes={"rented": 160 * MILLISECOND})
    cluster.change_node("a", description=description)
    assert suggestions() == ["home is 160 ms from rented, and sends its clients to far tasks too"]
    cluster.change_node("a", spec=NodeSpec(labels={ZONE: "home"}))
    assert suggestions() == []
