"""A main task and its sidecars are created, placed, replaced and removed together."""

from dataclasses import replace

import pytest

from core.model import (
    Availability,
    DependencyCondition,
    EndpointSpec,
    Network,
    NetworkReference,
    NetworkSpec,
    NodeState,
    Placement,
    PortConfig,
    ResourceRequirements,
    Resources,
    RestartCondition,
    RestartPolicy,
    ServiceDependency,
    ServiceMode,
    TaskState,
    UpdateOrder,
    VolumeAction,
)
from manager.diagnosis import Severity, of_service
from manager.networks.ingress_state import IngressTable
from manager.networks.network_state import NetworkTable
from manager.rules.tasks import is_live
from tests.support.memory.groups import GroupCluster, sidecar
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

CPU = 10**9


def pairs(cluster) -> list[tuple[int, str]]:
    """Return the slots and nodes of the live groups, after checking that each has one main task and one sidecar."""
    live = [task for task in cluster.store.tasks() if is_live(task)]
    mains = sorted((task.id, task.slot, task.node_id) for task in live if task.main is None)
    assert sorted((task.main.id, task.slot, task.node_id) for task in live if task.main) == mains
    return sorted(item[1:] for item in mains)


def deployed(replicas=3, nodes=3, **rest) -> GroupCluster:
    cluster = GroupCluster(nodes)
    cluster.create(sidecar(**rest))
    cluster.create(spec(replicas))
    cluster.run(2)
    return cluster


def change_node(cluster, node_id: str, part: str, **fields) -> None:
    node = cluster.node(node_id)
    cluster.put_node(replace(node, **{part: replace(getattr(node, part), **fields)}))
    cluster.settle()


def only(cluster, name: str):
    (task,) = cluster.live(cluster.store.service_by_name(name).id)
    return task


def errors(cluster, name: str) -> str:
    found = of_service(cluster.store, cluster.named(name), cluster.now)
    return "\n".join(item.message for item in found if item.severity is Severity.ERROR)


def reserving(cpus: int) -> ResourceRequirements:
    return ResourceRequirements(reservations=Resources(nano_cpus=cpus * CPU))


@pytest.mark.parametrize("mode", ServiceMode)
def test_one_log_entry_creates_and_places_a_group(mode):
    cluster = GroupCluster(2)
    cluster.create(sidecar(mode=mode))
    assert "waits for its main service web" in errors(cluster, "proxy")
    cluster.store.watch(lambda commit: pairs(cluster))
    cluster.create(spec(None, mode=mode))
    cluster.run(2)
    assert cluster.serving() == (2 if mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB) else 1)
    assert not errors(cluster, "proxy")


def test_a_node_with_room_for_the_main_task_alone_gets_neither_task():
    cluster = GroupCluster(1)
    change_node(cluster, "node-0", "description", resources=Resources(nano_cpus=4 * CPU))
    cluster.create(sidecar(resources=reserving(2)))
    cluster.create(spec(1, resources=reserving(3)))
    assert pairs(cluster) == [(1, "")]
    for name in ("web", "proxy"):
        assert "web and proxy need one node, and together reserve 5 CPUs" in errors(cluster, name)
    change_node(cluster, "node-0", "description", resources=Resources(nano_cpus=5 * CPU))
    assert pairs(cluster) == [(1, "node-0")]


def test_a_waiting_main_task_gets_a_node_when_its_sidecar_is_removed():
    cluster = deployed(1, resources=reserving(1000))
    cluster.remove_service(cluster.named("proxy").id)
    assert only(cluster, "web").node_id


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_the_constraints_of_a_sidecar_place_and_move_the_group(mode):
    cluster = GroupCluster(3)
    change_node(cluster, "node-2", "spec", labels={"zone": "a"})
    cluster.create(sidecar(mode=mode, placement=Placement(("node.labels.zone==a",))))
    cluster.create(spec(None, mode=mode))
    cluster.run(2)
    assert [node for _, node in pairs(cluster)] == ["node-2"]
    change_node(cluster, "node-1", "spec", labels={"zone": "a"})
    change_node(cluster, "node-2", "spec", labels={})
    cluster.run(8)
    assert [node for _, node in pairs(cluster)] == ["node-1"]


def test_a_failed_sidecar_restarts_alone_after_its_delay_also_on_a_paused_node():
    cluster = deployed(1)
    main = only(cluster, "web")
    change_node(cluster, main.node_id, "spec", availability=Availability.PAUSE)
    cluster.report(only(cluster, "proxy").id, TaskState.FAILED)
    cluster.run(4)
    assert only(cluster, "proxy").status.state is TaskState.READY
    assert errors(cluster, "web").startswith("sidecar proxy: ")
    cluster.run(10)
    assert only(cluster, "web").id == main.id
    assert (pairs(cluster), cluster.serving(), errors(cluster, "web")) == ([(1, main.node_id)], 1, "")


def test_a_sidecar_that_is_not_restarted_is_an_error_of_both_services():
    cluster = deployed(1, restart=RestartPolicy(RestartCondition.ON_FAILURE))
    cluster.report(only(cluster, "proxy").id, TaskState.COMPLETE)
    cluster.run(600)
    for name in ("web", "proxy"):
        assert "a task of web gets no traffic" in errors(cluster, name)


def test_the_end_of_a_main_task_replaces_the_group_without_a_restart_of_the_stopped_sidecar():
    cluster = deployed(1)
    before, main = cluster.live_ids(), only(cluster, "web")
    cluster.report(only(cluster, "proxy").id, TaskState.SHUTDOWN)
    cluster.report(main.id, TaskState.FAILED)
    cluster.run(8)
    assert (cluster.serving(), len(list(cluster.store.tasks()))) == (1, 4)
    assert not before & cluster.live_ids()


@pytest.mark.parametrize("order", UpdateOrder)
def test_drain_lost_nodes_rebalance_and_scaling_keep_groups_whole(order):
    cluster = deployed()
    web = cluster.named("web")
    cluster.store.watch(lambda commit: commit.events[0].object.id.startswith("0") and pairs(cluster))
    change_node(cluster, "node-0", "spec", availability=Availability.DRAIN)
    change_node(cluster, "node-1", "status", state=NodeState.DOWN)
    cluster.run(3)
    assert pairs(cluster) == [(slot, "node-2") for slot in (1, 2, 3)]
    change_node(cluster, "node-0", "spec", availability=Availability.ACTIVE)
    change_node(cluster, "node-1", "status", state=NodeState.READY)
    cluster.rebalance(web.id, 1, order)
    cluster.run(10)
    assert len({node for _, node in pairs(cluster)}) == cluster.serving() == 3
    assert cluster.fewest_serving == (3 if order is UpdateOrder.START_FIRST else 2)
    for replicas in (5, 0):
        cluster.update(web.id, spec(replicas))
        cluster.run(2)
        assert len(pairs(cluster)) == replicas
    assert not list(cluster.store.tasks())


def test_the_end_of_a_job_stops_a_sidecar_that_was_created_after_the_job():
    cluster = GroupCluster(2)
    job = cluster.create(spec(None, mode=ServiceMode.REPLICATED_JOB))
    cluster.run(2)
    cluster.create(sidecar(mode=ServiceMode.REPLICATED_JOB))
    cluster.run(2)
    assert cluster.serving() == 1
    cluster.report(cluster.tasks(job.id)[0].id, TaskState.COMPLETE)
    cluster.run(60)
    assert [task.status.state for task in cluster.store.tasks()] == [TaskState.COMPLETE, TaskState.SHUTDOWN]


def test_a_sidecar_waits_for_the_health_of_its_own_main_task_and_for_other_services():
    cluster = GroupCluster(2)
    needs = tuple(ServiceDependency(name, DependencyCondition.SERVICE_HEALTHY, True) for name in ("web", "db"))
    proxy = cluster.create(replace(sidecar(), depends_on=needs))
    web = cluster.create(spec(2))
    cluster.report(cluster.live(web.id)[0].id, TaskState.RUNNING)
    assert [task.desired_state for task in cluster.live(proxy.id)] == [TaskState.READY] * 2
    cluster.report_all_running(cluster.create(spec(1, name="db")).id)
    assert [task.desired_state for task in cluster.live(proxy.id)] == [TaskState.RUNNING, TaskState.READY]


@pytest.mark.parametrize("shares", ["network", "pid"])
def test_a_sidecar_that_shares_the_network_has_no_address_and_decides_about_traffic(shares):
    cluster = GroupCluster(1)
    change_node(cluster, "node-0", "description", network_features=("overlay",))
    cluster.write(lambda tx: tx.create(Network("net", spec=NetworkSpec(name="net"))))
    networks = (NetworkReference("net"),)
    proxy = cluster.create(sidecar(shares=shares, networks=networks))
    cluster.create(replace(spec(1, networks=networks), endpoint=EndpointSpec(ports=(PortConfig(target_port=80),))))
    assert bool(only(cluster, "proxy").addresses) == bool(proxy.endpoint.virtual_ips) == (shares == "pid")
    ingress, networks = IngressTable(cluster.store, 0), NetworkTable(cluster.store, 0)
    cluster.store.watch(
        lambda commit: [t.observe(cluster.store, commit.events, commit.index) for t in (ingress, networks)]
    )
    main_id, served = only(cluster, "web").id, []
    for name, state in (("web", TaskState.RUNNING), ("proxy", TaskState.RUNNING), ("proxy", TaskState.FAILED)):
        cluster.report(only(cluster, name).id, state)
        served.append((bool(ingress.state().ports[0].backends), networks._peers[main_id]["net"].serving))
    assert served == [(value, value) for value in (shares == "pid", True, shares == "pid")]


def test_the_volume_of_a_sidecar_keeps_and_moves_the_group():
    cluster = VolumeCluster()
    cluster.create(sidecar(base=using(mount("logs"), name="proxy")))
    web = cluster.deploy(using(mount("data"), name="web"))
    home, target = cluster.volume("logs").node_id, cluster.other_node("logs")
    cluster.set_state(home, NodeState.DOWN)
    assert pairs(cluster) == [(1, home)]
    cluster.set_state(home, NodeState.READY)
    cluster.command(VolumeAction.MOVE, "logs", node=target)
    cluster.finish_move()
    assert pairs(cluster) == [(1, target)]
    assert cluster.volume("data").node_id == cluster.running(web.id)[0].node_id == target


@pytest.mark.parametrize(("name", "homes"), [("logs", 1), ("logs-{{.Task.Slot}}", 3)])
def test_a_volume_of_both_members_follows_the_replicas_of_the_main_service(name, homes):
    cluster = VolumeCluster()
    cluster.create(sidecar(base=using(mount(name), name="proxy")))
    cluster.deploy(using(mount(name), name="web", replicas=3))
    assert (len(pairs(cluster)), len({node for _, node in pairs(cluster)})) == (3, homes)
    assert len({claim.volume_id for task in cluster.store.tasks() for claim in task.volumes}) == homes
