"""Finds the services of a stack that have the same route or published port, as during a rename.

One of these services gets the clients, and the others have `Service.is_passive`.
"""

from collections.abc import Iterable

from core.host_addresses import PortHolders
from core.model import PortConfig, PublishMode, Service, ServiceSpec
from core.settings.labels import STACK
from core.settings.service import settings_of
from manager.rules.release_contents import index_of
from manager.rules.releases import active_release
from manager.state.store import View


def common_ports(ports: Iterable[PortConfig], other: ServiceSpec) -> list[tuple[PortConfig, PortConfig]]:
    """Return those of `ports` that `other` publishes too, each with the port of `other`."""
    held = PortHolders[PortConfig]()
    for port in other.endpoint.ports if other.endpoint else ():
        if port.published_port:
            held.add(port.binding, port)
    return [(port, same) for port in ports for same in held.of(port.binding)]


def common_addresses(one: ServiceSpec, other: ServiceSpec) -> list[str]:
    """Return the routes and the ports of the routing mesh that both specs have, like `shop.test/` and `port 80`."""
    keys = {route.key for route in settings_of(other).routes}
    found = [route.key for route in settings_of(one).routes if route.key in keys]
    for port, same in common_ports(one.endpoint.ports if one.endpoint else (), other):
        if PublishMode.HOST not in (port.publish_mode, same.publish_mode):
            found.append(f"port {port.published_port}")
    return found


def with_port_numbers_of(view: View, spec: ServiceSpec) -> list[Service]:
    """Return the services that publish the number of a port of `spec`, with any protocol, address and mode."""
    numbers = [str(port.published_port) for port in (spec.endpoint.ports if spec.endpoint else ())]
    return list({other.id: other for number in numbers for other in view.find(Service, "port", number)}.values())


def with_common_addresses(view: View, spec: ServiceSpec) -> list[Service]:
    """Return the services of the spec's stack that have one of its routes, or of its ports in the routing mesh."""
    stack = spec.labels.get(STACK)
    if not stack:
        return []
    hosts = (host for route in settings_of(spec).routes for host in route.hosts)
    routed = (other for host in hosts for other in view.find(Service, "host", host))
    found = {other.id: other for other in (*routed, *with_port_numbers_of(view, spec))}
    in_stack = (found[key] for key in sorted(found) if found[key].spec.labels.get(STACK) == stack)
    return [other for other in in_stack if common_addresses(spec, other.spec)]


def rivals_of(view: View, service: Service) -> list[Service]:
    """Return the other services of the stack that share a route or port with this one, if one of the two is passive."""
    others = (other for other in with_common_addresses(view, service.spec) if other.id != service.id)
    return [other for other in others if service.is_passive or other.is_passive]


def active_rivals_of(view: View, service: Service) -> list[Service]:
    """Return the services that get the clients of a route or port of this one."""
    if not service.is_passive:
        return []
    return [rival for rival in rivals_of(view, service) if not rival.is_passive]


def active_ports(view: View, service: Service) -> list[PortConfig]:
    """Return the service's allocated ports, without those that lead to another service."""
    ports = list(service.endpoint.ports)
    for rival in active_rivals_of(view, service):
        taken = {port for port, _ in common_ports(ports, rival.spec)}
        ports = [port for port in ports if port not in taken]
    return ports


def may_share_ports(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether the service of `spec` is a rival of `service`, or its stack's release removes `service` last."""
    if any(rival.spec.name == spec.name for rival in rivals_of(view, service)):
        return True
    release = active_release(view, spec.labels.get(STACK, ""))
    return release is not None and service.spec.name in index_of(release).removed_last
