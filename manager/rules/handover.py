"""Finds the services of a stack that have the same route or published port, as during a rename.

One of these services gets the clients, and the others have `Service.is_passive`.
"""

from collections.abc import Iterable

from core.host_addresses import PortHolders
from core.model import PortConfig, PublishMode, Service, ServiceSpec
from core.settings.labels import STACK
from core.settings.service import settings_of
from manager.rules.releases import active_release, services_of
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


def rivals_of(view: View, service: Service) -> list[Service]:
    """Return the other services of the stack that share a route or port with this one, if one of the two is passive."""
    stack = service.spec.labels.get(STACK)
    if not stack or not (settings_of(service.spec).routes or (service.spec.endpoint and service.spec.endpoint.ports)):
        return []
    others = [other for other in services_of(view, stack).values() if other.id != service.id]
    if not service.is_passive:
        others = [other for other in others if other.is_passive]
    return [other for other in others if common_addresses(service.spec, other.spec)]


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
    members = release.services if release is not None else ()
    return any(member.name == service.spec.name and member.is_removed_last for member in members)
