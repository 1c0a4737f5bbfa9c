"""Releases of a service that an earlier version has let publish the port of a protected route."""

from dataclasses import replace

from core.model import EndpointSpec, PortConfig
from core.model.routes import Route
from core.settings.releases import State
from core.settings.routes import route_labels
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of
from manager.rules.ingress_network import create_ingress_network
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop

OPEN = EndpointSpec(ports=(PortConfig(target_port=80, published_port=8000),))
PROTECTED = route_labels([Route("shop.test", port=80, allow=("10.0.0.0/8",))])


def test_failed_release_that_closes_the_port_is_reverted() -> None:
    shop = Shop()
    shop.write(lambda tx: create_ingress_network(tx, "ingress"))
    for node in list(shop.store.nodes()):
        shop.put_node(replace(node, description=replace(node.description, network_features=("overlay",))))
    shop.write(lambda tx: update_router(tx, 0, replace(router_of(tx).spec, image="router:1"), False, ""))
    shop.deploy(server("web", "web:1", endpoint=OPEN))
    web = shop.named("web")
    shop.write(lambda tx: tx.update(replace(web, spec=replace(web.spec, labels=web.spec.labels | PROTECTED))))

    release = shop.deploy(server("web", "missing:2", labels=PROTECTED))

    assert (release.state, shop.images()["web"]) == (State.REVERTED, "web:1")
    assert shop.named("web").spec.endpoint == OPEN
