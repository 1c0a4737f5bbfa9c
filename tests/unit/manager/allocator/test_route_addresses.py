"""How the tasks of services with routes get addresses and nodes, with all controllers."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import EndpointSpec, Network, NetworkSpec, PortConfig, Service, ServiceSpec, Subnet, TaskState
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.allocator.allocator import NO_INGRESS
from manager.rules.ingress_network import route_address
from manager.transactions.networks import remove_network
from tests.support.memory.router_world import SHOP, routing_node
from tests.support.memory.small_cluster import SmallCluster, spec

PUBLISHED = replace(spec(2), endpoint=EndpointSpec(ports=(PortConfig(target_port=80, published_port=8000),)))


def routed(base: ServiceSpec, *routes: Route) -> ServiceSpec:
    return replace(base, labels=route_labels(routes))


def new_cluster(has_ingress: bool = True) -> SmallCluster:
    cluster = SmallCluster()
    cluster.put_node(routing_node("n1"))
    if has_ingress:
        add_ingress(cluster)
    return cluster


def add_ingress(cluster: SmallCluster, *subnets: Subnet) -> None:
    cluster.write(lambda tx: tx.create(Network("ing", spec=NetworkSpec("ingress", ingress=True, subnets=subnets))))
    cluster.settle()


def converge(cluster: SmallCluster, service: Service) -> dict[str, bool]:
    """Return for each running task whether routers can reach it."""
    for _ in range(30):
        cluster.run_agents()
        cluster.wait(0.5)
    return {task.id: bool(route_address(cluster.store, task)) for task in cluster.running(service.id)}


def test_only_the_first_route_replaces_tasks() -> None:
    cluster = new_cluster()
    service = cluster.create(spec(2))
    assert list(converge(cluster, service).values()) == [False, False]
    cluster.update(service.id, routed(spec(2), SHOP))
    assert [task.desired_state for task in cluster.running(service.id)].count(TaskState.SHUTDOWN) == 1
    tasks = converge(cluster, service)
    assert list(tasks.values()) == [True, True]
    for routes in ([replace(SHOP, port=81), Route("other.test", port=80)], []):
        cluster.update(service.id, routed(spec(2), *routes))
        assert converge(cluster, service) == tasks
    cluster.roll_back(service.id)
    assert converge(cluster, service) == tasks


def test_rollback_to_a_spec_with_routes_replaces_tasks_without_an_address() -> None:
    cluster = new_cluster()
    service = cluster.create(routed(spec(1), SHOP))
    converge(cluster, service)
    cluster.update(service.id, spec(2))
    assert list(converge(cluster, service).values()) == [True, False]
    cluster.roll_back(service.id)
    assert list(converge(cluster, service).values()) == [True]


def test_published_tasks_are_kept() -> None:
    cluster = new_cluster()
    service = cluster.create(PUBLISHED)
    before = converge(cluster, service)
    cluster.put_node(routing_node("n2"))
    cluster.update(service.id, routed(PUBLISHED, SHOP))
    after = converge(cluster, service)
    assert list(after.values()) == [True, True]
    assert after.keys() == before.keys()


def test_tasks_wait_for_the_ingress_network_and_for_its_addresses() -> None:
    cluster = new_cluster(has_ingress=False)
    service = cluster.create(routed(spec(8), SHOP))
    assert {task.status.err for task in cluster.tasks(service.id)} == {NO_INGRESS}
    add_ingress(cluster, Subnet("192.168.7.0/29"))
    assert set(converge(cluster, service).values()) == {True}
    assert "network ingress has no free address" in cluster.live(service.id)[-1].status.err
    cluster.update(service.id, spec(8))
    assert len(converge(cluster, service)) == 8


def test_ingress_network_cannot_be_removed_while_a_route_exists() -> None:
    cluster = new_cluster()
    cluster.create(routed(spec(1), SHOP))
    with pytest.raises(
        FailedPrecondition, match="service web depends on it: remove the published ports and the routes"
    ):
        cluster.write(lambda tx: remove_network(tx, "ingress"))
