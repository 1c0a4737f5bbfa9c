"""A store with a route that answers, which tests then break. No controller runs."""

from dataclasses import replace
from typing import Any

from core.clock import SECOND
from core.ids import new_id
from core.model import (
    Certificate,
    CertificateSpec,
    ContainerSpec,
    ContainerStatus,
    Endpoint,
    Network,
    NetworkAddress,
    NetworkSpec,
    Router,
    RouterSpec,
    Service,
    StoreObject,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from core.model.routes import Route
from core.settings.routes import ROUTER_NAME, ROUTER_RUNTIME, route_labels
from tests.support.memory.control_world import ControlWorld, ingress, make_spec
from tests.support.memory.explaining import put

DAY = 86400 * SECOND
SHOP = Route("shop.test", port=8000)


class RouteWorld(ControlWorld):
    """The service `web` has the route SHOP and the tasks t1 and t2. The router has the task r1. Nodes: w1 and w2."""

    async def start(self) -> None:
        self.clock.advance(1000 * DAY)
        for name in ("w1", "w2"):
            await put(self, name, network_features=("overlay",))
        task = TaskSpec(ContainerSpec(image="haproxy"), runtime=ROUTER_RUNTIME)
        ports = (ingress(443, 8443),)
        spec = make_spec(ROUTER_NAME, task=task, ports=ports, replicas=1)
        router = Service("router", spec=spec, endpoint=Endpoint(ports=ports))
        await self.add(Network("ingress", spec=NetworkSpec(name="ingress", ingress=True)), router)
        await self.add(Router("router", spec=RouterSpec(image="haproxy")))
        await self.add_service("web", SHOP)
        await self.add_certificate(SHOP.host)
        for task_id, service_id, slot in (("r1", "router", 1), ("t1", "web", 1), ("t2", "web", 2)):
            await self.add_task(task_id, self.store.service(service_id), "id-w1", slot=slot)
            status = TaskStatus(state=TaskState.RUNNING, container=ContainerStatus("c", address="172.18.0.2"))
            await self.edit(Task, task_id, status=status, addresses=(NetworkAddress("ingress", "10.0.0.9/16"),))

    async def add(self, *items: StoreObject) -> None:
        await self.change(lambda tx: [tx.create(item) for item in items])

    async def edit(self, kind: Any, item_id: str, **fields: object) -> None:
        await self.change(lambda tx: tx.update(replace(tx.get(kind, item_id), **fields)))

    async def add_service(self, name: str, *routes: Route) -> None:
        self.clock.advance(SECOND)
        await self.add(Service(name, spec=make_spec(name, labels=route_labels(routes), replicas=2)))

    async def edit_web(self, **fields: Any) -> None:
        await self.edit(Service, "web", spec=replace(self.store.service("web").spec, **fields))

    async def add_certificate(self, host: str, **fields: Any) -> None:
        """Add a certificate that is valid for 90 more days, or replace its `fields`."""
        now, old = self.clock.now(), self.store.named(Certificate, host)
        valid = {"chain": b"chain", "names": (host,), "not_before": now, "not_after": now + 90 * DAY}
        await self.change(lambda tx: old and tx.delete(Certificate, old.id))
        await self.add(Certificate(new_id(), spec=CertificateSpec(host, issuer="acme"), **valid | fields))
