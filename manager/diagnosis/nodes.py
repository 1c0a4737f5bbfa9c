"""Findings about the nodes of a service: ports that they cannot serve, networks, and errors of their daemons."""

from collections.abc import Iterator, Mapping, Sequence

from core.model import NodeState, Service, Task
from core.routes import is_router
from core.words import pluralize
from manager.diagnosis.encryption_problems import failed_handshakes
from manager.diagnosis.finding import Code, Finding, Severity
from manager.diagnosis.overlaps import with_overlaps
from manager.diagnosis.remedies import network_errors, unserved_ports
from manager.encryption import uses_encrypted_network
from manager.ingress_network import ingress_bindings
from manager.store import View
from manager.volumes.homes import hostname_of

_MOVE_ROUTER = "pyswarm router update --http-port PORT --https-port PORT"


def on_nodes(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield one finding for each kind of problem, with the reason of one node. `live` are the service's live tasks."""
    name = service.spec.name
    if is_router(service.spec.task):
        yield from unserved_router_ports(view, service)
    elif unserved := unserved_ports(view, service):
        is_served = any(node.id not in unserved and node.status.state is not NodeState.DOWN for node in view.nodes())
        severity = Severity.WARNING if is_served else Severity.ERROR
        yield _finding(view, Code.PORT, severity, f"cannot serve a published port of {name}", unserved)
    if errors := network_errors(view, service):
        yield _finding(view, Code.NETWORK, Severity.WARNING, f"cannot set up a network of {name}", errors)
    if broken := _broken_tunnels(view, live):
        yield _finding(view, Code.NETWORK, Severity.WARNING, f"with tasks of {name} cannot reach other nodes", broken)
    nodes = filter(None, map(view.node, {task.node_id for task in live}))
    networks = list(filter(None, (view.network(item.network_id) for item in service.spec.task.networks)))
    prefixes = tuple(f"network {network.spec.name}:" for network in networks)
    uses_networks = bool(networks or ingress_bindings(service))
    conflicts, disturbed, faults = {}, {}, {}
    for node in with_overlaps(nodes, networks):
        if node.description is None or node.status.state is NodeState.DOWN:
            continue
        if found := [text for text in node.description.network_problems if text.startswith(prefixes)]:
            conflicts[node.id] = "; ".join(found)
        general = [text for text in node.description.network_problems if not text.startswith("network ")]
        if general and uses_networks:
            disturbed[node.id] = "; ".join(general)
        if found := list(node.description.daemon_errors):
            faults[node.id] = f"{'; '.join(found)}: see `journalctl -u pyswarm` there"
    if conflicts:
        yield _finding(view, Code.NETWORK, Severity.WARNING, f"may lose packets of a network of {name}", conflicts)
    if disturbed:  # such a problem may concern only other services
        predicate = f"with tasks of {name} reported network problems"
        yield _finding(view, Code.HOST, Severity.WARNING, predicate, disturbed)
    if faults:
        yield _finding(view, Code.DAEMON, Severity.WARNING, f"with tasks of {name} reported errors of pyswarm", faults)


def _broken_tunnels(view: View, live: Sequence[Task]) -> dict[str, str]:
    """Return the failed handshakes of the nodes whose tasks use encrypted networks. The keys are node ids."""
    nodes = ((task, view.node(task.node_id)) for task in live)
    return {
        node.id: text
        for task, node in nodes
        if node is not None and (text := failed_handshakes(view, node)) and uses_encrypted_network(view, task)
    }


def unserved_router_ports(view: View, router: Service) -> Iterator[Finding]:
    ports, nodes = ingress_bindings(router), [node for node in view.nodes() if node.status.state is not NodeState.DOWN]
    errors = {
        hostname_of(node): "; ".join(messages)
        for node in nodes
        if (messages := [error.message for error in node.port_errors if error.binding in ports])
    }
    if errors:
        host, count = min(errors), f"{len(errors)} of {len(nodes)} {pluralize(len(nodes), 'node')}"
        yield Finding(
            Code.PORT,
            Severity.WARNING if len(errors) < len(nodes) else Severity.ERROR,
            f"{count} cannot serve the router's ports: {host}: {errors[host]}",
            f"stop the program that `ss -lntp` shows on {host}, or move the router: {_MOVE_ROUTER}",
        )


def _finding(view: View, code: Code, severity: Severity, predicate: str, reasons: Mapping[str, str]) -> Finding:
    """`reasons` has node ids as keys."""
    first = min((hostname_of(node), text) for key, text in reasons.items() if (node := view.node(key)) is not None)
    return Finding(code, severity, f"{len(reasons)} {pluralize(len(reasons), 'node')} {predicate}", ": ".join(first))
