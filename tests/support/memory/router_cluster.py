"""A cluster in memory whose nodes can run the router."""

from dataclasses import replace
from typing import Any, Self

from core.model import EndpointSpec, PortConfig, Role, Service, ServiceSpec
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.routing.image import IMAGE_NAME, Build, default_image, set_default_image
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of, router_service
from manager.rules.ingress_network import create_ingress_network
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node
from tests.support.memory.stored_images import image_spec, report_copies


class RouterCluster(SmallCluster):
    def __init__(self, nodes: int, managers: int = 1, has_image: bool = True) -> None:
        super().__init__()
        self.write(lambda tx: create_ingress_network(tx, "ingress"))
        for number in range(nodes):
            node = make_node(f"node-{number}")
            description = replace(node.description, network_features=("overlay",))
            self.put_node(replace(node, description=description, role=Role.MANAGER if number < managers else node.role))
        if has_image:
            self.make_image("2.6.12")

    @property
    def router(self) -> Service:
        service = router_service(self.store)
        assert service is not None
        return service

    def router_nodes(self) -> list[str]:
        """Return the node of each task that the router should have; an empty string for a pending task."""
        return sorted(task.node_id for task in self.live(self.router.id))

    def with_route(self) -> Self:
        self.create(routed("web"))
        self.run_agents()
        return self

    def make_image(self, version: str, changed_at: int = 0, is_complete: bool = True) -> None:
        image, build = image_spec(IMAGE_NAME, version, architecture="amd64"), Build("amd64", version, changed_at)
        self.write(lambda tx: set_default_image(tx, self.new_id(), b"key", image, build, "node-0", self.now))
        self.settle()
        if is_complete:
            self.complete_image()

    def complete_image(self) -> None:
        self.write(lambda tx: report_copies(tx, default_image(tx).id))
        self.settle()

    def set_router(self, restart: bool = False, **settings: Any) -> None:
        router = router_of(self.store)
        self.write(lambda tx: update_router(tx, router.meta.version, replace(router.spec, **settings), restart, "user"))
        self.settle()

    def change_node(self, node_id: str, **values: Any) -> None:
        super().change_node(node_id, **values)
        self.run_agents()


def routed(name: str) -> ServiceSpec:
    return replace(spec(name=name), labels=route_labels([Route(f"{name}.test", port=8000)]))


def publishing(name: str, port: int, **fields: Any) -> ServiceSpec:
    endpoint = EndpointSpec(ports=(PortConfig(target_port=8000, published_port=port, **fields),))
    return replace(spec(name=name), endpoint=endpoint)
