"""A node of another version keeps its tasks and their clients, and gets nothing new."""

import re
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.formats import FORMAT
from core.model import (
    Availability,
    EndpointSpec,
    NodeState,
    Placement,
    PortConfig,
    Role,
    TaskState,
)
from core.settings.releases import Cause, State
from manager.diagnosis import Code, of_service
from manager.diagnosis.nodes import of_nodes
from manager.dispatcher.nodes import Machine, as_upgraded, register
from manager.releases.steps import cancel_release
from manager.rules.releases import active_release
from manager.state_migrations.networks import add_ingress_network
from manager.transactions.nodes import update_node
from tests.support.memory.releases import release_of
from tests.support.memory.site import Site, app
from tests.support.memory.small_cluster import SmallCluster, spec

OLD = "node-0"
HOUR = 3600


def register_with(cluster: SmallCluster, node_id: str, number: int) -> None:
    """Let the node register with this format. The leader then replaces its controllers."""
    node = cluster.node(node_id)
    description = replace(node.description, format=number)
    cluster.write(lambda tx: register(tx, node_id, description, Machine(addr=node.status.addr), cluster.now))
    cluster.put_node(as_upgraded(cluster.node(node_id)))
    cluster.lead()
    cluster.settle()


def web(image: str):
    return app("web", image, 3, host="shop.test", port=8080)


def task_ids(cluster: SmallCluster, name: str) -> set[str]:
    return {task.id for task in cluster.live(cluster.named(name).id)}


def waits_of(cluster: SmallCluster, name: str) -> list[str]:
    findings = of_service(cluster.store, cluster.named(name), cluster.now)
    return [f"{item.message}: {item.command}" for item in findings if item.code is Code.VERSIONS]


@pytest.mark.parametrize("seconds", [0, 1, 2, 3, 5, 8])
def test_release_pauses_at_any_point_and_succeeds_after_the_upgrade(seconds: int) -> None:
    site = Site()
    site.deploy(web("web:1"))
    site.send(web("web:2"))
    site.run(seconds)
    node_id = next(iter(site.store.nodes())).id
    register_with(site, node_id, FORMAT - 1)
    tasks, route, port = task_ids(site, "web"), site.of_route(), site.of_port()

    site.run(700)
    assert (task_ids(site, "web"), site.of_route(), site.of_port()) == (tasks, route, port)
    assert active_release(site.store, "shop").number == 2
    assert waits_of(site, "web") == [
        f"the release waits, because {site.node(node_id).description.hostname} must be upgraded first: "
        "pyswarm node upgrade"
    ]

    register_with(site, node_id, FORMAT)
    assert site.finish(2).state == State.SUCCEEDED
    assert site.running_images("web") == ["web:2"] * 3


def test_wait_for_an_upgrade_does_not_count_against_a_release_with_a_long_watch() -> None:
    watched = replace(web("web:2"), update=replace(web("web:2").update, monitor=240 * SECOND))
    site = Site()
    site.deploy(web("web:1"))
    site.send(watched)
    site.run(30)
    node_id = next(iter(site.store.nodes())).id
    register_with(site, node_id, FORMAT - 1)
    site.run(900)

    register_with(site, node_id, FORMAT)
    site.run(300)
    release = release_of(site, 2)
    assert (release.state, release.cause) == (State.SUCCEEDED, None)


@pytest.fixture
def site() -> Site:
    """Return a site whose `web` runs on an outdated node too."""
    site = Site()
    site.deploy(web("web:1"), app("db", "db:1"))
    site.run(1)
    register_with(site, site.running(site.named("web").id)[0].node_id, FORMAT - 1)
    return site


def test_waiting_release_ends_at_its_timeout(site: Site) -> None:
    site.send(web("web:2"), app("db", "db:1"), timeout=100 * SECOND)
    site.run(90)
    assert (len(waits_of(site, "web")), waits_of(site, "db")) == (1, [])
    site.run(20)
    release = release_of(site, 2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.DEADLINE)
    assert release.cause.message.endswith("must be upgraded first")


def test_waiting_release_can_be_cancelled(site: Site) -> None:
    site.send(web("web:2"), app("db", "db:1"), app("new", "new:1"))
    site.run(5)
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    site.run(2)
    assert (release_of(site, 2).state, site.running_images("web")) == (State.REVERTED, ["web:1"] * 3)


def test_release_that_only_adds_a_service_says_why_it_waits(site: Site) -> None:
    site.send(web("web:1"), app("db", "db:1"), app("new", "new:1"))
    site.run(5)
    assert waits_of(site, "web") + waits_of(site, "db") != []


def test_new_stack_is_released_on_the_other_nodes() -> None:
    site = Site()
    node_id = next(iter(site.store.nodes())).id
    register_with(site, node_id, FORMAT + 1)
    site.run(1)
    for image in ("web:1", "web:2"):
        assert site.deploy(web(image)).state == State.SUCCEEDED
    assert node_id not in {task.node_id for task in site.tasks(site.named("web").id)}


@pytest.fixture
def cluster() -> SmallCluster:
    """Return a cluster whose `web` runs on all three nodes, of which one is outdated."""
    cluster = SmallCluster(nodes=3)
    cluster.create(spec(3))
    cluster.create(spec(1, name="apart", placement=Placement(constraints=("node.id==node-1",))))
    cluster.run_agents()
    cluster.wait(1)
    register_with(cluster, OLD, FORMAT - 1)
    return cluster


def update(cluster: SmallCluster, name: str) -> None:
    service = cluster.named(name)
    cluster.update(service.id, replace(service.spec, task=replace(service.spec.task, force_update=1)))


def run(cluster: SmallCluster, seconds: int, without=(OLD,)) -> None:
    for _ in range(10):
        cluster.run_agents(without)
        cluster.wait(seconds / 10)


def test_update_waits_only_if_the_node_runs_or_uses_the_service(cluster: SmallCluster) -> None:
    before = {name: task_ids(cluster, name) for name in ("web", "apart")}
    update(cluster, "web")
    update(cluster, "apart")
    run(cluster, HOUR)
    assert task_ids(cluster, "web") == before["web"]
    assert task_ids(cluster, "apart").isdisjoint(before["apart"])
    assert (len(waits_of(cluster, "web")), waits_of(cluster, "apart")) == (1, [])

    register_with(cluster, OLD, FORMAT)
    run(cluster, 60, without=())
    assert task_ids(cluster, "web").isdisjoint(before["web"])
    assert waits_of(cluster, "web") == []


def test_crashed_task_is_replaced_and_new_replicas_start_on_the_other_nodes(cluster: SmallCluster) -> None:
    service = cluster.named("web")
    crashed = next(task for task in cluster.live(service.id) if task.node_id != OLD)
    cluster.report(crashed.id, TaskState.FAILED, exit_code=1)
    cluster.update(service.id, replace(service.spec, replicas=6))
    run(cluster, 60)
    nodes = [task.node_id for task in cluster.running(service.id)]
    assert (len(nodes), nodes.count(OLD)) == (6, 1)


def test_scaling_down_waits_for_the_upgrade(cluster: SmallCluster) -> None:
    service, before = cluster.named("web"), task_ids(cluster, "web")
    cluster.update(service.id, replace(service.spec, replicas=1))
    run(cluster, HOUR)
    assert (task_ids(cluster, "web"), len(waits_of(cluster, "web"))) == (before, 1)

    register_with(cluster, OLD, FORMAT)
    run(cluster, 60, without=())
    assert (len(task_ids(cluster, "web")), waits_of(cluster, "web")) == (1, [])


def test_scaling_down_removes_the_slot_of_a_lost_node_at_once(cluster: SmallCluster) -> None:
    service = cluster.named("web")
    kept = {task.id for task in cluster.live(service.id) if task.node_id != "node-2"}
    cluster.miss_heartbeats("node-2")
    run(cluster, 600, without=(OLD, "node-2", "node-1"))  # the replacement does not start
    cluster.update(service.id, replace(service.spec, replicas=2))
    run(cluster, 60, without=(OLD, "node-2"))
    assert task_ids(cluster, "web") == kept


def test_node_cannot_be_promoted(cluster: SmallCluster) -> None:
    node = cluster.node(OLD)
    promoted = replace(node.spec, role=Role.MANAGER)
    with pytest.raises(FailedPrecondition, match="run `pyswarm node upgrade` first"):
        cluster.write(lambda tx: update_node(tx, OLD, node.meta.version, promoted, ()))


def test_task_that_may_need_a_server_on_the_node_says_why_it_waits(site: Site) -> None:
    database = site.named("db")
    site.update(database.id, replace(database.spec, replicas=2))
    site.settle()
    (new,) = (task for task in site.live(database.id) if task.slot == 2)
    site.report(new.id, TaskState.READY)
    (wait,) = waits_of(site, "db")
    assert re.search(r"it may need web.\d on \S+, and waits for the upgrade of that node: pyswarm node upgrade", wait)


def test_drain_waits_for_the_upgrade(cluster: SmallCluster) -> None:
    before = task_ids(cluster, "web")
    cluster.change_node("node-2", spec=replace(cluster.node("node-2").spec, availability=Availability.DRAIN))
    run(cluster, HOUR)
    assert before <= task_ids(cluster, "web")

    register_with(cluster, OLD, FORMAT)
    run(cluster, 60, without=())
    assert sorted(task.node_id == "node-2" for task in cluster.running(cluster.named("web").id)) == [False] * 3


def test_lost_node_holds_nothing_up_and_stays_down_until_its_upgrade(cluster: SmallCluster) -> None:
    before = task_ids(cluster, "web")
    cluster.miss_heartbeats(OLD)
    run(cluster, 60)
    register_with(cluster, OLD, FORMAT - 1)
    assert cluster.node(OLD).status.state is NodeState.DOWN
    assert any("pyswarm node upgrade" in item.remedy for item in of_nodes(cluster.store, cluster.now))

    update(cluster, "web")
    run(cluster, 600)
    assert task_ids(cluster, "web").isdisjoint(before)

    register_with(cluster, OLD, FORMAT)
    assert (cluster.node(OLD).status.state, cluster.node(OLD).other_version_since) == (NodeState.READY, 0)


def test_new_ingress_network_avoids_the_subnets_that_only_upgraded_nodes_report() -> None:
    cluster = SmallCluster(nodes=2)
    published = EndpointSpec(ports=(PortConfig(target_port=80, published_port=8080),))
    cluster.create(replace(spec(), endpoint=published))  # an unused network would be replaced later
    cluster.run_agents()
    for node_id in ("node-0", "node-1"):
        register_with(cluster, node_id, 0)
    cluster.write(add_ingress_network)
    cluster.settle()

    node = cluster.node("node-1")
    cluster.change_node(node.id, description=replace(node.description, format=FORMAT, host_subnets=("10.255.0.9/32",)))
    (network,) = cluster.store.networks()
    assert network.subnets[0].subnet == "10.254.0.0/16"
