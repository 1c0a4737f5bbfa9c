"""Stored objects for tests of what the leader sends to routers."""

from dataclasses import replace

from core.model import (
    Certificate,
    CertificateSpec,
    ContainerSpec,
    Network,
    NetworkAddress,
    NetworkSpec,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Service,
    ServiceSpec,
    StoreObject,
    Subnet,
    Task,
    TaskSpec,
    TaskState,
)
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import ROUTER_RUNTIME, route_labels
from manager.state.store import Transaction
from tests.support.memory.leading import make_task

INGRESS = Network("ing", spec=NetworkSpec("ingress", ingress=True), vni=4098, subnets=(Subnet("10.255.0.0/16"),))
SHOP = Route("shop.test", port=80)


def routing_node(node_id: str, state: NodeState = NodeState.READY) -> Node:
    description = NodeDescription(node_id, network_features=("overlay",))
    return Node(node_id, description=description, status=NodeStatus(state, "", "192.0.2.1"))


def routed_service(*routes: Route, name: str = "web", stack: str = "", image: str = "one") -> Service:
    labels = route_labels(routes) | ({STACK: stack} if stack else {})
    task = TaskSpec(ContainerSpec(image=image), service_labels=labels)
    return Service(name, spec=ServiceSpec(name=name, labels=labels, task=task))


def updated(old: Service, new: Service) -> Service:
    return replace(new, spec_version=old.spec_version + 1, previous_spec=old.spec)


def server_task(service: Service, number: int, node_id: str = "n2", state: TaskState = TaskState.RUNNING) -> Task:
    """Return the task `t<number>`, with the address 10.255.0.<number>."""
    return replace(
        make_task(f"t{number}", node_id, state, service_id=service.id),
        spec=service.spec.task,
        spec_version=service.spec_version,
        addresses=(NetworkAddress(INGRESS.id, f"10.255.0.{number}/16"),),
    )


def router_task(node_id: str, state: TaskState = TaskState.RUNNING) -> Task:
    return replace(
        make_task(f"router-{node_id}", node_id, state, service_id="router"),
        spec=TaskSpec(runtime=ROUTER_RUNTIME),
        addresses=(NetworkAddress(INGRESS.id, f"10.255.1.{node_id[1:]}/16"),),
    )


def stored_certificate(name: str, *names: str, key: bytes = b"key") -> Certificate:
    return Certificate(f"cert-{name}", spec=CertificateSpec(name), chain=b"chain", key=key, names=names or (name,))


def put_all(tx: Transaction, *items: StoreObject) -> None:
    """Create the objects, or replace those with the same ids."""
    for item in items:
        known = tx.get(type(item), item.id)
        if known is None:
            tx.create(item)
        else:
            tx.update(replace(item, meta=known.meta))
