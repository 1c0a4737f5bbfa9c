"""The network over which the nodes forward connections to published ports, and routers send requests to tasks."""

from core.ids import id_from
from core.model import Binding, Network, NetworkSpec, PublishMode, Service, Task, TaskSpec
from core.settings.routes import is_router
from core.settings.service import settings_of
from manager.rules.encryption import with_default_encryption
from manager.state.store import Transaction, View

NO_OVERLAY = "it has not reported that it supports networks"
"""The reason for a node that lacks the feature `overlay`, and names no problem."""


def ingress_bindings(service: Service) -> set[Binding]:
    """Return the ports that the service publishes on every node."""
    return {port.binding for port in service.endpoint.ports if port.publish_mode is PublishMode.INGRESS}


def create_ingress_network(tx: Transaction, network_id: str) -> None:
    """Create the cluster's ingress network. The allocator then assigns its subnet."""
    tx.create(Network(id=network_id, spec=with_default_encryption(tx, NetworkSpec(name="ingress", ingress=True))))


def needs_route_address(spec: TaskSpec) -> bool:
    """Return whether the tasks of this spec are routers or have routes. They cannot work without an address."""
    return is_router(spec) or bool(settings_of(spec).routes)


def route_address(view: View, task: Task) -> str:
    """Return the task's IPv4 address in the ingress network; empty if routers cannot reach it there."""
    if task.node_id:
        node = view.node(task.node_id)
        description = node.description if node is not None else None
        if description is None or "overlay" not in description.network_features:
            return ""
    for item in task.addresses:
        network = view.network(item.network_id)
        if network is not None and network.spec.ingress and ":" not in item.address:
            return item.address.partition("/")[0]
    return ""


def lacks_route_address(view: View, task: Task, service: Service) -> bool:
    """Return whether the service has routes, which the task cannot serve."""
    return not route_address(view, task) and needs_route_address(service.spec.task)


def successor_of(network: Network) -> Network:
    """Return a network with the same spec and without subnets. Its id is derived from the old one."""
    return Network(id=id_from(network.id), spec=network.spec)
