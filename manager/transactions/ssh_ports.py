"""Refuses to publish the port of a node's SSH server. A node that joins later keeps the port free by itself."""

from core.errors import InvalidArgument
from core.host_addresses import is_wildcard, overlap
from core.model import Node, NodeState, PortConfig, Protocol, PublishMode, ServiceSpec
from core.settings.port_handover import handed_over
from manager.routing.ports import ports_of
from manager.rules.nodes import hostname_of
from manager.state.store import View


def check_ssh_ports(view: View, spec: ServiceSpec, former: ServiceSpec | None) -> None:
    """Raise InvalidArgument if `spec` adds such a port.

    A port in mode host or on one address may be meant for a single node, so one node without the conflict is enough.
    """
    earlier = {port.binding for port in ports_of(former)} if former is not None else set()
    for port in ports_of(spec):
        if port.protocol is not Protocol.TCP or port.binding in earlier:
            continue
        nodes = [node for node in view.nodes() if node.status.state is not NodeState.DOWN]
        names = [hostname_of(node) for node in nodes if _has_ssh_server(node, port)]
        is_on_all_nodes = port.publish_mode is PublishMode.INGRESS and is_wildcard(port.host_ip)
        if names and (is_on_all_nodes or len(names) == len(nodes)):
            raise InvalidArgument(
                f"port {port.published_port} is that of the SSH server of node {min(names)}, and {spec.name} could "
                "lock you out: publish another port, or first move the SSH server to another port or address"
            )


def _has_ssh_server(node: Node, port: PortConfig) -> bool:
    used = node.description.host_use.ports if node.description is not None else ()
    same = (item for item in used if item.is_ssh and item.port == port.published_port)
    is_used = any(overlap(item.address, port.host_ip) for item in same)
    return is_used and port.published_port not in handed_over(node.spec.labels)
