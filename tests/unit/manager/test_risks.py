"""The predicted cost of each node's failure equals what the controllers do when the node really fails."""

from dataclasses import replace
from random import Random

import pytest

from core.model import (
    Availability,
    LocalVolume,
    NodeState,
    Placement,
    ResourceRequirements,
    Resources,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    Shortage,
    UpdateOrder,
    VolumeAction,
)
from core.model.routes import Route
from core.settings.routes import route_labels
from core.settings.volumes import BACKUP
from core.versions import FORMER_AVAILABILITY
from manager.diagnosis.risks import risks_of
from manager.finding import Code, Finding
from tests.support.memory.explaining import risks
from tests.support.memory.site_specs import web
from tests.support.memory.small_cluster import spec
from tests.support.memory.stalling import three_nodes
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using


def of_node(found: list[Finding], name: str) -> dict[str, str]:
    return {item.message: item.command for item in found if item.subject.name == name}


def random_cluster(seed: int) -> VolumeCluster:
    rng, cluster = Random(seed), VolumeCluster()
    for number in range(6):
        name, replicas = f"s{number}", rng.choice((1, 1, 2, 3))
        choices = (
            spec(replicas, name=name),
            spec(None, name=name, mode=ServiceMode.GLOBAL, placement=Placement((f"node.id=={rng.choice('abc')}",))),
            spec(
                replicas,
                name=name,
                placement=Placement((f"node.id!={rng.choice('abc')}",), max_replicas=rng.choice((0, 1))),
            ),
            spec(replicas, name=name, placement=Placement((f"node.id=={rng.choice('abc')}",))),
            spec(replicas, name=name, restart=RestartPolicy(RestartCondition.NONE)),
            spec(1, name=name, resources=ResourceRequirements(reservations=Resources(3 * 10**9))),
            using(mount(f"v{number}"), name=name),
        )
        cluster.deploy(rng.choice(choices))
    return cluster


@pytest.mark.parametrize("seed", range(25))
def test_prediction_equals_the_real_loss(seed):
    found = risks(random_cluster(seed))
    for name in "abc":
        cluster = random_cluster(seed)

        def running(cluster=cluster) -> dict[str, int]:
            up = {node.id for node in cluster.store.nodes() if node.status.state is NodeState.READY}
            services = cluster.store.services()
            return {item.spec.name: sum(task.node_id in up for task in cluster.running(item.id)) for item in services}

        before = running()
        cluster.set_state(name, NodeState.DOWN)
        cluster.wait(60)
        cluster.follow()
        real = {
            key: Code.FEWER_TASKS if count else Code.OUTAGE for key, count in running().items() if count < before[key]
        }
        own = (item for item in found if item.subject.name == name and item.code is not Code.INTERRUPTION)
        assert {service: item.code for item in own for service in item.services} == real


def test_data_without_a_copy_names_the_command_and_a_backup_its_age():
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.deploy(using(placement=Placement(("node.id==a",))))
    assert of_node(risks(cluster), "a")["volume data has no copy"].startswith(
        "pyswarm volume update --backup 'offsite "
    )
    cluster.command(VolumeAction.UPDATE, labels={BACKUP: "offsite"})
    back_up(cluster)
    cluster.wait(7200)
    assert "volume data has a backup that is 2 hours old" in of_node(risks(cluster), "a")


def test_written_volumes_without_a_home_are_named_with_the_nodes_that_have_their_data():
    cluster = VolumeCluster()
    mounts = (mount("own"), mount("read", read_only=True), mount("nfs", options={"type": "nfs"}), mount("external"))
    cluster.deploy(using(*mounts, replicas=None, mode=ServiceMode.GLOBAL))
    cluster.deploy(using(mount("later"), name="stopped", replicas=0, placement=Placement(("node.id==none",))))
    plain = map(LocalVolume, ("own", "read", "unused"))
    cluster.report_volumes("b", volumes=(*plain, LocalVolume("nfs", options="1"), LocalVolume("external", options="2")))
    assert {(item.subject.name, item.message) for item in risks(cluster) if item.code is Code.DATA_LOSS} == {
        ("", "volume later has no home, and no backups"),
        ("b", "volume own has no home, and no copy"),
    }


def deployed_on_one_node(service: ServiceSpec) -> VolumeCluster:
    """Return a cluster whose nodes b and c were down when the service was deployed."""
    cluster = VolumeCluster()
    for name in "bc":
        cluster.set_state(name, NodeState.DOWN)
    cluster.deploy(service)
    for name in "bc":
        cluster.set_state(name, NodeState.READY)
    cluster.follow()
    return cluster


@pytest.mark.parametrize("managers", ["abc", "a"])
def test_replicas_on_one_node_get_the_advice_to_rebalance_which_ends_the_warning(managers):
    cluster = deployed_on_one_node(spec(2))
    (found,) = (item for item in risks(cluster, managers) if item.code is Code.INTERRUPTION)
    assert (found.subject.name, found.is_problem, found.command) == ("a", True, "pyswarm service rebalance web")
    cluster.rebalance(cluster.named("web").id, 1, UpdateOrder.START_FIRST)
    cluster.follow()
    assert [item for item in risks(cluster, managers) if item.code is Code.INTERRUPTION] == []


@pytest.mark.parametrize(
    "service",
    [
        spec(1),
        spec(2, placement=Placement(("node.id==a",))),
        using(replicas=2),
        using(mount("v{{.Task.Slot}}"), replicas=2),
    ],
    ids=["one replica", "no other node", "one volume", "a volume each"],
)
def test_no_rebalance_is_advised_if_it_would_move_nothing(service):
    assert [item for item in risks(deployed_on_one_node(service)) if "rebalance" in item.command] == []


@pytest.mark.parametrize(("under_pressure", "is_advised"), [("b", True), ("c", True), ("bc", False)])
def test_node_under_pressure_has_no_room_for_a_rebalance(under_pressure, is_advised):
    cluster = deployed_on_one_node(spec(2))
    for name in under_pressure:
        cluster.change_node(name, description=replace(cluster.node(name).description, shortages=(Shortage.DISK,)))
    assert any("rebalance" in item.command for item in risks(cluster)) == is_advised


@pytest.mark.parametrize("sticky", [False, True])
def test_advice_to_add_a_replica_names_its_condition_unless_the_route_is_sticky(sticky):
    site = three_nodes()
    site.deploy(web("web:1", 1, labels=route_labels([Route("shop.test", port=80, sticky=sticky)])))
    found = risks(site, managers=[node.id for node in site.store.nodes()])
    (advice,) = (item.remedy for item in found if item.command.startswith("pyswarm service scale"))
    assert ("shares its sessions" in advice, "`sticky: true`" in advice) == (not sticky, not sticky)


def test_no_task_is_replaced_without_a_quorum():
    cluster = VolumeCluster()
    home = cluster.only_task(cluster.deploy(spec())).node_id
    assert "web is down until it has started elsewhere" in of_node(risks(cluster), home)
    assert of_node(risks(cluster, managers=home), home)["web stays down"] == "pyswarm node add --role manager root@HOST"


@pytest.mark.parametrize("labels", [{}, {FORMER_AVAILABILITY: "active"}])
def test_a_drained_node_is_reported_only_if_an_upgrade_has_drained_it(labels):
    cluster = VolumeCluster()
    node, tx = cluster.node("b"), cluster.store.transaction()
    tx.update(replace(node, spec=replace(node.spec, availability=Availability.DRAIN, labels=labels)))
    found = {item.message: item.command for item in risks_of(tx, (), cluster.new_id, cluster.now)}
    assert found.get("an upgrade has drained b") == ("pyswarm node upgrade" if labels else None)


def test_notes_name_the_guide_for_a_single_database_and_for_routes():
    cluster = VolumeCluster()

    def notes() -> list[str]:
        return [f"{item.message}: {item.remedy}" for item in risks(cluster) if item.code is Code.FAILOVER]

    cluster.deploy(spec(1, name="worker"))
    assert notes() == []
    cluster.deploy(using(name="db"))
    cluster.deploy(
        replace(spec(2, name="web"), labels={"pyswarm.route.0.host": "shop.test", "pyswarm.route.0.port": "80"})
    )
    database, entry = notes()
    assert database == "no other node can take over db: for a database that fails over, see docs/guides/failover.md"
    assert "let a load balancer ask /.well-known/pyswarm/health" in entry
