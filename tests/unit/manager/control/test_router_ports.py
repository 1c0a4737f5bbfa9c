"""The router and users' services cannot publish the same port."""

from dataclasses import replace
from typing import Any

import pytest

from core.errors import InvalidArgument
from core.model import Protocol, PublishMode, ServiceSpec
from manager.routing.route_checks import check_stack_routes
from manager.routing.settings import router_service
from manager.transactions import services
from tests.support.memory.router_cluster import RouterCluster, publishing, routed
from tests.support.memory.small_cluster import spec

FORMS = [{}, {"publish_mode": PublishMode.HOST}, {"host_ip": "192.0.2.1"}]


def check_stack(cluster: RouterCluster, *specs: ServiceSpec) -> None:
    tx = cluster.store.transaction()
    try:
        check_stack_routes(tx, specs, (), (), cluster.new_id, cluster.now)
    finally:
        tx.rollback()


def published(cluster: RouterCluster, service_id: str) -> list[int]:
    return [port.published_port for port in cluster.service(service_id).endpoint.ports]


@pytest.mark.parametrize("form", FORMS)
def test_route_is_refused_while_a_service_has_the_port(form: dict[str, Any]) -> None:
    cluster = RouterCluster(1)
    cluster.create(publishing("traefik", 443, **form))
    index = cluster.store.index
    with pytest.raises(InvalidArgument, match=r"service traefik publishes \S*443.*router update --https-port PORT"):
        cluster.create(routed("web"))
    assert cluster.store.index == index
    cluster.set_router(tls=False)
    assert published(cluster, cluster.with_route().router.id) == [80]
    with pytest.raises(InvalidArgument, match="service traefik publishes"):
        cluster.set_router(tls=True)


@pytest.mark.parametrize("form", FORMS)
def test_port_is_refused_while_the_router_has_it(form: dict[str, Any]) -> None:
    cluster = RouterCluster(1).with_route()
    with pytest.raises(InvalidArgument, match=r"router uses it for routes, such as those of service web.*--http-port"):
        cluster.create(publishing("nginx", 80, **form))
    cluster.create(publishing("quic", 443, protocol=Protocol.UDP, **form))
    cluster.set_router(http_port=8080)
    cluster.create(publishing("nginx", 80, **form))


def test_router_cannot_move_to_a_port_that_the_allocator_has_chosen() -> None:
    cluster = RouterCluster(1).with_route()
    (port,) = published(cluster, cluster.create(publishing("api", 0)).id)
    with pytest.raises(InvalidArgument, match=f"service api publishes {port}"):
        cluster.set_router(http_port=port)


def test_service_exchanges_its_port_for_a_route_and_back() -> None:
    cluster = RouterCluster(1)
    web = cluster.create(publishing("web", 80))
    cluster.update(web.id, routed("web"))
    assert (published(cluster, cluster.router.id), cluster.router.error) == ([80, 443], "")
    assert cluster.roll_back(web.id).error == ""
    assert (published(cluster, web.id), router_service(cluster.store)) == ([80], None)


def test_stack_is_checked_as_a_whole() -> None:
    cluster = RouterCluster(1)
    with pytest.raises(InvalidArgument, match="service proxy publishes 80"):
        check_stack(cluster, routed("web"), publishing("proxy", 80))
    cluster.create(publishing("proxy", 80))
    check_stack(cluster, routed("web"), spec(name="proxy"))


def test_port_passes_between_the_router_and_a_service_in_any_order_of_a_deployment() -> None:
    cluster = RouterCluster(1)
    proxy, web = cluster.create(publishing("proxy", 80)), cluster.create(spec(name="web"))

    def send(service_id: str, wanted: ServiceSpec) -> None:
        cluster.write(
            lambda tx: services.store_spec(tx, tx.service(service_id), wanted, cluster.now, "", with_stack=True)
        )
        cluster.settle()

    send(web.id, routed("web"))
    assert router_service(cluster.store) is None
    send(proxy.id, replace(proxy.spec, endpoint=None))
    assert published(cluster, cluster.router.id) == [80, 443]
    send(proxy.id, proxy.spec)
    send(web.id, web.spec)
    assert (published(cluster, proxy.id), cluster.service(proxy.id).error) == ([80], "")
