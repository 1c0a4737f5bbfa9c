"""Warnings about published ports whose host address may keep them from answering, or that bypass a route."""

from collections.abc import Iterator

from core.host_addresses import SINCE, is_loopback, is_wildcard
from core.model import Protocol, PublishMode, ServiceSpec
from core.routes import valid_routes
from manager.store import View


def address_warnings(view: View, spec: ServiceSpec) -> Iterator[str]:
    ports = [port for port in (spec.endpoint.ports if spec.endpoint else ()) if port.host_ip]
    if not ports:
        return
    nodes = list(view.nodes())
    descriptions = (node.description for node in nodes if node.description is not None)
    if outdated := sorted(item.hostname for item in descriptions if item.level < SINCE):
        yield (
            f"{spec.name} has ports with a host address. Nodes with an older version of pyswarm do not serve these "
            f"ports, and get no tasks of the service: update pyswarm on {', '.join(outdated)}"
        )
    specific = [port for port in ports if not is_wildcard(port.host_ip) and not is_loopback(port.host_ip)]
    for address in sorted({port.host_ip for port in specific} - {node.status.addr for node in nodes}):
        yield f"no node advertises {address}: the port of {spec.name} answers only while a node has this address"
    has_constraints = spec.task.placement is not None and spec.task.placement.constraints
    if len(nodes) > 1 and not has_constraints:
        for address in sorted({port.host_ip for port in specific if port.publish_mode is PublishMode.HOST}):
            yield (
                f"tasks of {spec.name} fail on nodes without the address {address}: add a placement constraint, or "
                "publish the port in mode ingress"
            )


def bypass_warnings(spec: ServiceSpec) -> Iterator[str]:
    """Yield a warning for each port that is published to other hosts, although its route has `allow`."""
    limited = {route.port: route for route in valid_routes(spec.labels) if route.allow}
    ports = (port for port in (spec.endpoint.ports if spec.endpoint else ()) if port.protocol is Protocol.TCP)
    for target in sorted(limited.keys() & {port.target_port for port in ports if not is_loopback(port.host_ip)}):
        yield (
            f"{spec.name} publishes its port {target}, where `allow` of the route {limited[target].key} does not "
            "apply, so any client can connect: stop publishing the port, which the route does not need"
        )
