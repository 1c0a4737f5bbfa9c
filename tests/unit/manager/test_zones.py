"""What the leader does with the nodes' zones: it tells the nodes, spreads tasks, and predicts the loss of a zone."""

from dataclasses import replace

from core.clock import MILLISECOND
from core.model import NodeSpec, Placement, Service, ServiceSpec
from core.settings.zones import PREFER_ZONE, ZONE
from manager.queries.finding import Code, SubjectKind
from tests.support.memory.network_world import BACK, INGRESS, World, node, peer, task
from tests.support.memory.scheduling import Scheduling
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using
from tests.unit.manager.orchestrator.test_layout import deploy, moves
from tests.unit.manager.scheduler.test_scheduler_preferences import RACK, by_label, put_nodes
from tests.unit.manager.storage.test_volume_copies import copy_to_standby
from tests.unit.manager.test_risks import risks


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


def test_replicas_spread_over_zones_unless_the_service_has_preferences():
    stage = Scheduling()
    put_nodes(stage, 3, rack="1", **{ZONE: "north"})
    put_nodes(stage, 1, rack="1", **{ZONE: "south"})
    stage.waiting("plain", 4)
    stage.waiting("own", 4, preferences=[RACK])
    stage.run()
    assert by_label(stage, "plain", ZONE) == {("north",): 2, ("south",): 2}
    assert by_label(stage, "own", ZONE) == {("north",): 3, ("south",): 1}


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


def test_rebalance_follows_new_zones():
    tx, service = deploy({"a1": 2, "a2": 2, "b1": 2})
    assert moves(tx, service)[0] == 0
    for item in list(tx.nodes()):
        tx.change(item, spec=NodeSpec(labels={ZONE: item.id[0]}))
    assert moves(tx, service)[1]["b1"] == 3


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
