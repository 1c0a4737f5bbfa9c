"""A relay forwards connections from a node's published ports to tasks. A plan is the configuration of one relay.

The relay process imports this module, so import no large modules here.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from core.errors import InvalidArgument
from core.model.ingress import Backend, IngressNetwork, IngressState, PublishedPort
from core.model.spec import Binding
from core.model.states import Protocol
from core.model.status import PortError
from core.settings.port_handover import STILL_BOUND, TAKEN_OVER, Takeover
from ingress.control import parse_text

ExportKey = tuple[str, int]
"""Task ID and container port. For a UDP port, UDP_SUFFIX follows the task ID."""

UDP_SUFFIX = "/udp"
"""For a UDP port, a relay adds this suffix to the task ID that it sends to another relay."""


class Local(NamedTuple):
    """A task of this node. Connections go to its container's address."""

    task_id: str
    port: int
    address: str


class Remote(NamedTuple):
    """A task of another node. Connections go through that node's relay."""

    task_id: str
    port: int
    node_id: str
    address: str
    """The node's address, without a port."""


Route = Local | Remote


class Plan(NamedTuple):
    version: int
    listeners: Mapping[Binding, tuple[Route, ...]]
    """Maps published ports to routes. A port without routes stays reserved, and refuses connections or drops
    datagrams."""
    exports: Mapping[ExportKey, str]
    """Addresses of this node's containers, for other relays."""
    nodes: frozenset[str]
    """IDs of the nodes whose relays may connect to this relay."""
    proxied: Mapping[Binding, int] = frozendict()
    """Maps published TCP ports to their version of the PROXY protocol."""
    drained: frozenset[Binding] = frozenset()
    """The ports whose PROXY headers say that this node is drained."""


EMPTY = Plan(0, {}, {}, frozenset())


def avoiding(state: IngressState, task_ids: Collection[str]) -> IngressState:
    """Return the state without these tasks, except on the ports that have no other task."""
    if not task_ids:
        return state
    ports = []
    for port in state.ports:
        others = tuple(backend for backend in port.backends if backend.task_id not in task_ids)
        ports.append(replace(port, backends=others) if others else port)
    return replace(state, ports=tuple(ports))


def plan(state: IngressState, node_id: str) -> Plan:
    """Return the plan of the node's relay. It has no SCTP ports, because only the kernel can forward SCTP.

    If two services publish the same port, the port gets the tasks of both.
    """
    listeners: dict[Binding, tuple[Route, ...]] = {}
    proxied: dict[Binding, int] = {}
    exports: dict[ExportKey, str] = {}
    for port in state.ports:
        if port.protocol is Protocol.SCTP:
            continue
        binding, suffix = port.binding, UDP_SUFFIX if port.protocol is Protocol.UDP else ""
        routes = [route for backend in port.backends if (route := _route(backend, node_id, suffix)) is not None]
        for backend in port.backends:
            if backend.node_id == node_id and backend.address:
                exports[backend.task_id + suffix, backend.proxy_port or backend.target_port] = backend.address
        listeners[binding] = (*listeners.get(binding, ()), *routes)
        if any(backend.proxy_port for backend in port.backends):
            proxied[binding] = 2
        elif port.proxy_protocol:
            proxied[binding] = port.proxy_protocol
    return Plan(state.version, listeners, exports, frozenset(state.nodes), proxied)


def _route(backend: Backend, node_id: str, suffix: str) -> Route | None:
    task, port = backend.task_id + suffix, backend.proxy_port or backend.target_port
    if backend.node_id == node_id:
        if not backend.address:
            return None
        return Local(task, port, backend.address)
    if not backend.node_addr:
        return None
    return Remote(task, port, backend.node_id, backend.node_addr)


Target = tuple[str, int]
"""A task's address in the ingress network, and its port."""
Targets = Mapping[Binding, tuple[Target, ...]]


START_TIME = 5.0
"""Seconds that a new task may take until it accepts connections."""


def targets(state: IngressState, network: IngressNetwork, ages: Mapping[str, float], node_id: str) -> Targets:
    """Return the published ports whose connections the kernel can forward. The relay serves the other ports.

    The kernel writes no PROXY headers, and reaches only tasks in the ingress network. SCTP ports are always
    included, because the relay cannot serve them.

    `ages` maps task IDs to seconds. A task younger than START_TIME gets no connections yet if the port has a
    task that is more than START_TIME older.

    If the node's link loses VXLAN packets, the relay serves the TCP ports that have no task on this node.

    A node with a router uses only its own, which saves a hop, and avoids lost nodes even while the daemon is stopped.
    Other ports use the tasks in the node's zone, if it has any.
    """
    found: dict[Binding, tuple[Target, ...]] = {}
    others = set()
    for port in state.ports:
        key = port.binding
        reached = [backend for backend in port.backends if _is_reached(backend, network)]
        if port.protocol is not Protocol.SCTP and (port.proxy_protocol or len(reached) < len(port.backends)):
            others.add(key)
        is_remote = all(backend.node_id != node_id for backend in port.backends)
        if state.is_lossy and is_remote and port.protocol is Protocol.TCP:
            others.add(key)
        limit = min(START_TIME, max((ages[backend.task_id] for backend in reached), default=0) - START_TIME)
        ready = [backend for backend in reached if ages[backend.task_id] >= limit]
        own_routers = [backend for backend in ready if backend.proxy_port and backend.node_id == node_id]
        near = [backend for backend in ready if backend.task_id not in network.distant]
        tasks = ((network.tasks[backend.task_id], backend.target_port) for backend in own_routers or near or ready)
        found[key] = (*found.get(key, ()), *tasks)
    return {key: tasks for key, tasks in found.items() if key not in others}


def unserved_without_kernel(state: IngressState) -> tuple[PortError, ...]:
    """Return the errors of a node whose kernel does not forward connections."""
    bindings = sorted({port.binding for port in state.ports if port.protocol is Protocol.SCTP})
    reason = "only the kernel forwards SCTP, and this node's kernel does not forward published ports"
    return tuple(
        PortError(item.port, f"port {item} cannot be served: {reason}", item.protocol, item.host_ip)
        for item in bindings
    )


def with_takeovers(unbound: Sequence[PortError], taken_over: Sequence[PublishedPort]) -> tuple[PortError, ...]:
    """Return the errors `unbound`, with one report for each service in place of those about the ports `taken_over`."""
    errors, taken = {error.binding for error in unbound}, {port.binding for port in taken_over}
    waiting = {port.service_id for port in taken_over if port.binding in errors}
    by_service = {port.service_id: port for port in taken_over}
    reports = (_takeover_report(port, is_bound=service in waiting) for service, port in by_service.items())
    return (*reports, *(error for error in unbound if error.binding not in taken))


def _takeover_report(port: PublishedPort, is_bound: bool) -> PortError:
    message, takeover = (STILL_BOUND, Takeover.STILL_BOUND) if is_bound else (TAKEN_OVER, Takeover.DONE)
    return PortError(port.published_port, message, port.protocol, port.host_ip, takeover)


def _is_reached(backend: Backend, network: IngressNetwork) -> bool:
    return backend.task_id in network.tasks and backend.node_id in network.nodes


class Change(NamedTuple):
    """The difference between two plans. A complete plan is sent as the difference to EMPTY."""

    version: int
    listeners: Mapping[Binding, tuple[Route, ...]]
    closed: tuple[Binding, ...]
    """Ports that are no longer published."""
    exports: Mapping[ExportKey, str]
    withdrawn: tuple[ExportKey, ...]
    admitted: tuple[str, ...]
    """IDs of new nodes."""
    expelled: tuple[str, ...]
    """IDs of removed nodes."""
    proxied: Mapping[Binding, int]
    """The whole `Plan.proxied`, not a difference."""
    drained: frozenset[Binding]
    """The whole `Plan.drained`."""


def difference(old: Plan, new: Plan) -> Change:
    """Return the change for which `patched(old, change) == new`."""
    return Change(
        version=new.version,
        listeners={port: routes for port, routes in new.listeners.items() if old.listeners.get(port) != routes},
        closed=tuple(sorted(old.listeners.keys() - new.listeners.keys())),
        exports={key: address for key, address in new.exports.items() if old.exports.get(key) != address},
        withdrawn=tuple(sorted(old.exports.keys() - new.exports.keys())),
        admitted=tuple(sorted(new.nodes - old.nodes)),
        expelled=tuple(sorted(old.nodes - new.nodes)),
        proxied=new.proxied,
        drained=new.drained,
    )


def patched(plan: Plan, change: Change) -> Plan:
    listeners = {port: backends for port, backends in plan.listeners.items() if port not in change.closed}
    exports = {key: address for key, address in plan.exports.items() if key not in change.withdrawn}
    return Plan(
        version=change.version,
        listeners={**listeners, **change.listeners},
        exports={**exports, **change.exports},
        nodes=plan.nodes.union(change.admitted).difference(change.expelled),
        proxied=change.proxied,
        drained=change.drained,
    )


def to_json(change: Change) -> dict[str, Any]:
    return {
        "version": change.version,
        "listeners": [[port, backends] for port, backends in change.listeners.items()],
        "closed": change.closed,
        "exports": [[*key, address] for key, address in change.exports.items()],
        "withdrawn": change.withdrawn,
        "admitted": change.admitted,
        "expelled": change.expelled,
        "proxied": list(change.proxied.items()),
        "drained": sorted(change.drained),
    }


def from_json(data: Any) -> Change:
    """Raises InvalidArgument if `data` is malformed."""
    try:
        return Change(
            version=_whole(data["version"]),
            listeners=_routes_from_json(data["listeners"]),
            closed=tuple(_binding(port) for port in data["closed"]),
            exports={(parse_text(task), _port(port)): parse_text(address) for task, port, address in data["exports"]},
            withdrawn=tuple((parse_text(task), _port(port)) for task, port in data["withdrawn"]),
            admitted=tuple(parse_text(node) for node in data["admitted"]),
            expelled=tuple(parse_text(node) for node in data["expelled"]),
            proxied={_binding(port): _proxy_version(version) for port, version in data["proxied"]},
            drained=frozenset(map(_binding, data["drained"])),
        )
    except (KeyError, TypeError, ValueError) as error:
        raise InvalidArgument(f"malformed ingress plan: {error!r}") from error


def _routes_from_json(data: Any) -> dict[Binding, tuple[Route, ...]]:
    return {_binding(port): tuple(_route_from_json(route) for route in routes) for port, routes in data}


def _route_from_json(fields: Any) -> Route:
    if len(fields) == len(Local._fields):
        task, port, address = fields
        return Local(parse_text(task), _port(port), parse_text(address))
    task, port, node, address = fields
    return Remote(parse_text(task), _port(port), parse_text(node), parse_text(address))


def _binding(fields: Any) -> Binding:
    protocol, port, host_ip = fields
    if _whole(protocol) not in (Protocol.TCP, Protocol.UDP):
        raise ValueError(f"{protocol!r} is not a protocol of the relay")
    return Binding(Protocol(protocol), _port(port), "" if host_ip == "" else parse_text(host_ip))


def _whole(value: Any) -> int:
    if type(value) is not int or value < 0:
        raise ValueError(f"{value!r} is not a whole number")
    return value


def _port(value: Any) -> int:
    if not 0 < _whole(value) < 65536:
        raise ValueError(f"{value!r} is not a port")
    return int(value)


def _proxy_version(value: Any) -> int:
    if _whole(value) not in (1, 2):
        raise ValueError(f"{value!r} is not a version of the PROXY protocol")
    return int(value)
