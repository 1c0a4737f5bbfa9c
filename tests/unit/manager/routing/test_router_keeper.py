"""The router's service exists while routes do, with one task on each of its nodes."""

from dataclasses import replace
from functools import partial
from random import Random

import pytest

from core.model import (
    Availability,
    Image,
    NodeSpec,
    NodeState,
    NodeStatus,
    Platform,
    Role,
    Service,
    TaskState,
    UpdateState,
)
from core.model.network import PROBES
from core.model.tunnels import WIREGUARD
from core.settings.routes import ROUTER_NAME, is_router
from manager.diagnosis import of_service
from manager.diagnosis.route_check import of_router
from manager.images.usage import unused_images
from manager.orchestrator.update_status import is_under_way
from manager.routing.image import Build, default_image, is_upgrade
from manager.routing.router_keeper import awaits_image, problem_of
from manager.routing.settings import change_router, router_of, router_service
from manager.rules.nodes import is_usable
from tests.support.memory.router_cluster import RouterCluster, publishing, routed
from tests.support.memory.small_cluster import spec
from tests.support.memory.stored_images import report_copies


def test_router_exists_from_the_first_route_to_the_last() -> None:
    cluster = RouterCluster(1)
    cluster.create(spec(name="plain"))
    assert router_service(cluster.store) is None
    one, other = cluster.create(routed("one")), cluster.create(routed("other"))
    service = cluster.router
    assert is_router(service.spec.task)
    assert [port.published_port for port in service.endpoint.ports] == [80, 443]
    cluster.remove_service(one.id)
    assert cluster.router.id == service.id
    cluster.update(other.id, spec(name="other"))
    assert router_service(cluster.store) is None
    cluster.create(routed("third"))
    assert cluster.router.id != service.id


@pytest.mark.parametrize(("nodes", "managers", "replicas"), [(1, 1, 1), (2, 1, 2), (6, 1, 3), (4, 3, 4), (9, 3, 5)])
def test_router_has_two_more_tasks_than_managers_on_different_nodes(nodes: int, managers: int, replicas: int) -> None:
    cluster = RouterCluster(nodes, managers).with_route()
    assert len(set(cluster.router_nodes())) == len(cluster.live(cluster.router.id)) == replicas


def test_access_log_has_a_size_limit() -> None:
    cluster = RouterCluster(1).with_route()
    assert cluster.router.spec.task.log_driver is None
    cluster.set_router(access_log=True)
    assert cluster.router.spec.task.log_driver.options == {"max-size": "20m", "max-file": "5"}


def test_promotion_adds_a_task() -> None:
    cluster = RouterCluster(6).with_route()
    cluster.change_node("node-3", role=Role.MANAGER)
    assert len(set(cluster.router_nodes())) == 4


@pytest.mark.parametrize(
    "change",
    [{"spec": NodeSpec(availability=Availability.DRAIN)}, {"status": NodeStatus(NodeState.DOWN)}],
    ids=["drained", "down"],
)
def test_lost_node_leaves_no_pending_task_and_gets_its_task_back(change: dict[str, object]) -> None:
    cluster = RouterCluster(3).with_route()
    node, kept = cluster.node("node-1"), {task.id for task in cluster.live(cluster.router.id)}
    cluster.change_node(node.id, **change)
    assert cluster.router_nodes() == ["node-0", "node-2"]
    assert {task.id for task in cluster.live(cluster.router.id)} < kept
    cluster.change_node(node.id, spec=node.spec, status=node.status)
    assert cluster.router_nodes() == ["node-0", "node-1", "node-2"]


@pytest.mark.parametrize(
    "change",
    [{"spec": NodeSpec(availability=Availability.PAUSE)}, {"status": NodeStatus(NodeState.UNKNOWN)}],
    ids=["paused", "not yet connected"],
)
def test_new_leader_keeps_the_task_of_a_node_that_takes_no_new_ones(change: dict[str, object]) -> None:
    cluster = RouterCluster(3).with_route()
    before = cluster.router.spec_version, cluster.live(cluster.router.id)
    cluster.change_leader()
    cluster.change_node("node-1", **change)
    assert (cluster.router.spec_version, cluster.live(cluster.router.id)) == before


def test_new_node_counts_only_after_its_first_handshake() -> None:
    cluster = RouterCluster(2)
    description = cluster.node("node-1").description
    description = replace(description, network_features=(*description.network_features, WIREGUARD, PROBES))
    cluster.change_node("node-1", description=description, needs_first_handshake=True)
    assert cluster.with_route().router_nodes() == ["node-0"]
    cluster.change_node("node-1", needs_first_handshake=False)
    assert cluster.router_nodes() == ["node-0", "node-1"]


def test_nodes_that_cannot_run_the_image_do_not_count() -> None:
    cluster = RouterCluster(2)
    description = cluster.node("node-1").description
    cluster.change_node("node-1", description=replace(description, platform=Platform("aarch64", "linux")))
    assert cluster.with_route().router.spec.replicas == 1
    assert cluster.router_nodes() == ["node-0"]


@pytest.mark.parametrize("nodes", [1, 2, 3, 5, 7])
def test_update_never_lowers_the_number_of_tasks_and_ends_with_one_on_each_node(nodes: int) -> None:
    cluster = RouterCluster(nodes, managers=min(nodes, 3)).with_route()
    cluster.create(spec(nodes + 1, name="load"))
    for _ in range(3):
        old = {task.id for task in cluster.running(cluster.router.id)}
        cluster.set_router(restart=True)
        for _ in range(40):
            cluster.run_agents_once()
            assert len(cluster.running(cluster.router.id)) >= len(old)
        assert cluster.router.update_status.state is UpdateState.COMPLETED
        assert old.isdisjoint(task.id for task in cluster.running(cluster.router.id))
        assert len(set(cluster.router_nodes())) == len(cluster.router_nodes()) == len(old)


def test_settings_choose_the_number_of_tasks() -> None:
    cluster = RouterCluster(6).with_route()
    for settings, count in (({"is_global": True}, 6), ({"is_global": False, "replicas": 2}, 2), ({"replicas": 9}, 6)):
        cluster.set_router(**settings)
        cluster.run_agents()
        assert len(set(cluster.router_nodes())) == cluster.router.spec.replicas == count


def test_settings_that_routers_apply_themselves_replace_no_task() -> None:
    cluster = RouterCluster(2).with_route()
    before = cluster.router
    cluster.set_router(trusted_proxies=("10.0.0.0/8",))
    assert cluster.router == before


def test_service_gets_a_default_image_only_when_a_node_has_it() -> None:
    cluster = RouterCluster(1, has_image=False)
    cluster.create(routed("web"))
    assert problem_of(cluster.store) == "the leader is making the router's image"
    cluster.write(lambda tx: change_router(tx, image_error="the disk is full"))
    assert problem_of(cluster.store) == "the disk is full"
    for version in ("2.6.1", "2.6.2"):
        before = router_service(cluster.store)
        cluster.make_image(version, is_complete=False)
        assert router_service(cluster.store) == before
        cluster.complete_image()
        assert cluster.router.spec.task.container.image == router_of(cluster.store).default_image
    assert problem_of(cluster.store) == ""


def test_new_image_is_awaited_until_the_service_has_it() -> None:
    cluster = RouterCluster(1).with_route()
    assert not awaits_image(cluster.store)
    cluster.make_image("3.2.1", is_complete=False)
    assert awaits_image(cluster.store)
    cluster.write(lambda tx: report_copies(tx, default_image(tx).id))
    assert awaits_image(cluster.store), "the controllers have not run yet"
    cluster.settle()
    assert not awaits_image(cluster.store)


def fail_new_task(cluster: RouterCluster) -> None:
    (task,) = (task for task in cluster.live(cluster.router.id) if task.status.state < TaskState.RUNNING)
    cluster.report(task.id, TaskState.FAILED, exit_code=1)
    cluster.wait(2)


@pytest.mark.parametrize("nodes", [1, 3])
def test_default_image_whose_tasks_never_serve_is_given_up(nodes: int) -> None:
    cluster = RouterCluster(nodes).with_route()
    image, tasks = cluster.router.spec.task.container.image, cluster.running(cluster.router.id)
    cluster.make_image("3.2.1")
    fail_new_task(cluster)
    assert cluster.router.spec.task.container.image == image
    for _ in range(10):
        cluster.run_agents_once()
    assert [task.id for task in cluster.live(cluster.router.id)] == [task.id for task in tasks]
    assert not is_under_way(cluster.store, cluster.router)
    (warning,) = of_router(cluster.store, cluster.now)
    assert "no task started with HAProxy 3.2.1" in warning.message
    assert not is_upgrade(cluster.store, Build("amd64", "3.2.1", 0))
    assert is_upgrade(cluster.store, Build("amd64", "3.2.2", 0))
    cluster.make_image("3.2.1")  # as `router update --default-image` does
    for _ in range(20):
        cluster.run_agents_once()
    assert image not in {task.spec.container.image for task in cluster.live(cluster.router.id)}
    assert list(of_router(cluster.store, cluster.now)) == []


def test_default_image_that_serves_on_one_node_is_kept() -> None:
    cluster = RouterCluster(3).with_route()
    cluster.make_image("3.2.1")
    image, old = router_of(cluster.store).default_image, {task.id for task in cluster.running(cluster.router.id)}
    cluster.run_agents_once()
    while old <= {task.id for task in cluster.running(cluster.router.id)}:
        cluster.run_agents_once()
    cluster.wait(2)
    fail_new_task(cluster)
    assert (cluster.router.update_status.state, router_of(cluster.store).default_image) == (UpdateState.PAUSED, image)


def test_clean_up_keeps_the_image_in_the_settings_without_routes() -> None:
    cluster = RouterCluster(1)
    (image,) = cluster.store.all(Image)
    assert unused_images(cluster.store, cluster.now, 0, 0, with_pushed_tags=True) == [image]
    cluster.set_router(image=f"pyswarm.invalid/{image.spec.name}:latest")
    assert unused_images(cluster.store, cluster.now, 0, 0, with_pushed_tags=True) == []


@pytest.mark.parametrize(
    ("obstacle", "problem"),
    [(spec(name=ROUTER_NAME), "one of your services has it"), (publishing("proxy", 443), "proxy publishes 443")],
)
def test_services_of_earlier_versions_stay_untouched(obstacle: object, problem: str) -> None:
    cluster = RouterCluster(1)
    cluster.write(lambda tx: [tx.create(Service("old", spec=obstacle)), tx.create(Service("web", spec=routed("web")))])
    cluster.settle()
    assert (router_service(cluster.store), cluster.service("old").spec) == (None, obstacle)
    assert problem in problem_of(cluster.store)
    cluster.update("old", replace(obstacle, replicas=2))
    cluster.update("web", replace(routed("web"), replicas=2))
    cluster.remove_service("old")
    assert cluster.router.endpoint.ports


@pytest.mark.parametrize("seed", range(12))
def test_router_settles_after_any_changes(seed: int) -> None:
    rng = Random(seed)
    count = rng.randint(1, 6)
    cluster = RouterCluster(count, managers=1).with_route()
    for _ in range(25):
        node = cluster.node(f"node-{rng.randrange(count)}")
        state, availability = rng.choice([NodeState.READY, NodeState.DOWN]), rng.choice(list(Availability))
        rng.choice(
            [
                partial(cluster.put_node, replace(node, status=NodeStatus(state))),
                partial(cluster.put_node, replace(node, spec=NodeSpec(availability=availability))),
                partial(cluster.put_node, replace(node, spec=NodeSpec(), status=NodeStatus(NodeState.READY))),
                partial(cluster.set_router, restart=True),
                partial(cluster.set_router, replicas=rng.randrange(7)),
                cluster.change_leader,
                partial(cluster.run_agents, without={other.id for other in cluster.store.nodes()} - {node.id}),
                partial(cluster.wait, 1),
            ]
        )()
        cluster.settle()
    cluster.change_node("node-0", spec=NodeSpec(), status=NodeStatus(NodeState.READY))
    for _ in range(25):
        cluster.run_agents()
        cluster.wait(5)
    nodes, usable = cluster.router_nodes(), sum(map(is_usable, cluster.store.nodes()))
    assert "" not in nodes
    assert len(set(nodes)) == len(nodes) >= min(usable, router_of(cluster.store).spec.replicas or 3)
    assert not is_under_way(cluster.store, cluster.router)


def test_router_of_a_silent_node_gets_no_replacement_that_the_node_would_not_know() -> None:
    cluster = RouterCluster(5).with_route()
    before = cluster.live(cluster.router.id)
    cluster.miss_heartbeats(before[0].node_id)
    cluster.wait(299)
    assert [task.id for task in cluster.live(cluster.router.id)] == [task.id for task in before]
    remedies = [finding.remedy for finding in of_service(cluster.store, cluster.router, cluster.now)]
    assert any("because a new router could not reach the tasks" in remedy for remedy in remedies), remedies
    cluster.wait(2)
    assert len(set(cluster.router_nodes()) - {before[0].node_id}) == len(before)


@pytest.mark.parametrize("position", range(3))
def test_healthy_routers_stay_when_a_lost_node_lowers_their_number(position: int) -> None:
    cluster = RouterCluster(3).with_route()
    cluster.write(lambda tx: [tx.change(node, role=Role.MANAGER) for node in list(tx.nodes())])
    cluster.settle()
    cluster.run_agents()
    tasks = cluster.live(cluster.router.id)
    cluster.miss_heartbeats(tasks.pop(position).node_id)
    cluster.wait(301)
    assert cluster.router.spec.replicas == 2
    assert [task.id for task in cluster.live(cluster.router.id)] == [task.id for task in tasks]
