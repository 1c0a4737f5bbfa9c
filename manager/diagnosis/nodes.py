"""Findings about nodes, and what they mean for a service: its ports, its networks, and errors of the daemons."""

import shlex
from collections.abc import Iterator, Mapping, Sequence

from core.clock import SECOND
from core.model import Network, Node, NodeDescription, NodeState, Role, Service, Task
from core.model.status import NodeReport, ReportCode
from core.ports import RELAY_PORT
from core.settings.network_options import is_encrypted
from core.settings.routes import is_router
from core.settings.service import settings_of
from core.words import pluralize
from manager.diagnosis.impairments import of_lossy_links, on_impaired_nodes
from manager.diagnosis.pressure import of_pressure
from manager.diagnosis.remedies import network_errors, port_messages, unserved_ports
from manager.diagnosis.shares import of_hung_shares
from manager.finding import Code, Finding, Severity, Subject, SubjectKind, about, whole_seconds
from manager.networks.encryption_problems import broken_tunnel, with_encryption_problems
from manager.networks.overlaps import with_overlaps
from manager.rules import paths
from manager.rules.bindings import policy_of, users_of
from manager.rules.encryption import uses_encrypted_network
from manager.rules.impairments import hang_of, lacks_relay_port, reaches_nobody
from manager.rules.ingress_network import ingress_bindings
from manager.rules.node_addresses import data_path_of, encrypts_all, mismatch, usual_address
from manager.rules.nodes import KEPT_RETURNS, hostname_of, is_silent, remedy_while_down, reports_engine_error
from manager.rules.tasks import is_live
from manager.state.store import View
from manager.storage.paths.advice import folders_on
from manager.storage.volumes.problems import homed_on

_MOVE_ROUTER = "pyswarm router update --http-port PORT --https-port PORT"
_HOUR = 3600 * SECOND
_JOURNAL = "see `journalctl -u pyswarm` there"
_CODES: dict[str, Code] = {
    ReportCode.NETWORK: Code.NETWORK,
    ReportCode.NO_INGRESS: Code.NETWORK,
    ReportCode.DATA_PATH: Code.DATA_PATH,
    ReportCode.REPAIR: Code.REPAIR,
    ReportCode.DISK: Code.DISK,
    ReportCode.HUNG_DISK: Code.IMPAIRED,
    ReportCode.HUNG_ENGINE: Code.IMPAIRED,
    ReportCode.HUNG_SHARE: Code.VOLUME,
    ReportCode.LARGE_PACKETS: Code.MTU,
    ReportCode.PACKET_LOSS: Code.PACKET_LOSS,
    ReportCode.RELAY_PORT: Code.RELAY_PORT,
    Code.DAEMON: Code.DAEMON,
}
"""All other reports get the code HOST."""
_PREDICATES = {
    Code.DATA_PATH: "with tasks of {} cannot exchange packets with other nodes",
    Code.NETWORK: "may lose packets of a network of {}",
    Code.HOST: "with tasks of {} reported network problems",
    Code.DAEMON: "with tasks of {} reported errors of pyswarm",
}


def subject_of_node(node: Node) -> Subject:
    return Subject(SubjectKind.NODE, hostname_of(node), node.id)


def of_nodes(view: View, now: int) -> Iterator[Finding]:
    """Yield the findings about all nodes."""
    yield from of_lossy_links(view)
    yield from _of_skipped_nodes(view)
    yield from _of_closed_relay_ports(view)
    ready = {key: node for node in view.nodes() if node.status.state is NodeState.READY for key in _machine_keys(node)}
    for node in with_encryption_problems(view, with_overlaps(view.nodes(), view.networks())):
        successor = next(filter(None, map(ready.get, _machine_keys(node))), None)
        yield from about(subject_of_node(node), [*_of_node(view, node, successor, now), *_often_silent(node, now)])


def _of_skipped_nodes(view: View) -> Iterator[Finding]:
    """Yield a finding for each node to whose address the other nodes cannot send the packets of networks."""
    usual, is_all_encrypted = usual_address(view), encrypts_all(view)
    for node in view.nodes():
        if reason := mismatch(data_path_of(node), usual, is_all_encrypted):
            yield Finding(
                Code.DATA_PATH,
                Severity.ERROR,
                f"the other nodes skip this node in their networks: {reason}",
                "give it an address of that kind, and run `pyswarm reconnect --advertise-addr ADDR` there, or "
                "with `--data-path-addr ADDR` if it has joined with this flag",
                subject=subject_of_node(node),
            )


def _of_closed_relay_ports(view: View) -> Iterator[Finding]:
    """Yield a finding for each node to whose relay its partners cannot connect."""
    callers: dict[str, list[str]] = {}
    for node in (node for node in view.nodes() if node.status.state is NodeState.READY):
        for report in (report for report in _reports_of(node) if report.code == ReportCode.RELAY_PORT):
            for node_id in report.ids:
                callers.setdefault(node_id, []).append(hostname_of(node))
    for node in filter(None, map(view.node, callers)):
        if lacks_relay_port(node):
            continue  # the node reports its own fault
        names = ", ".join(sorted(callers[node.id]))
        yield Finding(
            Code.RELAY_PORT,
            Severity.WARNING,
            f"{names} cannot connect to TCP port {RELAY_PORT} of this node, so it gets no volumes and passes on no "
            "images, and some clients of published ports do not reach its tasks",
            "open this port in the provider's firewall (security group) and on the host",
            subject=subject_of_node(node),
        )


def _of_node(view: View, node: Node, successor: Node | None, now: int) -> Iterator[Finding]:
    if node.clones:
        yield _cloned(node)
    if node.status.state is not NodeState.READY:
        yield _not_ready(view, node, successor, now)
        return
    engine_error = node.description.engine_error if node.description else ""
    for text in dict.fromkeys(filter(None, (node.status.message, engine_error))):
        yield Finding(Code.NODE, Severity.WARNING, text)
    yield from (Finding(Code.PORT, Severity.WARNING, error.message) for error in node.port_errors)
    yield from (Finding(Code.NETWORK, Severity.WARNING, error.message) for error in node.network_errors)
    yield from of_pressure(view, node)
    for report in _reports_of(node):
        code = _CODES.get(report.code, Code.HOST)
        if code in (Code.MTU, Code.PACKET_LOSS, Code.RELAY_PORT, Code.VOLUME):
            continue  # these findings join the reports of all nodes
        if report.code == ReportCode.NO_INGRESS:
            continue  # it is among the errors of the networks
        if code is Code.DATA_PATH and report.ids and all(reaches_nobody(view.node(key)) for key in report.ids):
            continue  # the fault is theirs, and they report it
        severity = Severity.ERROR if code in (Code.DATA_PATH, Code.IMPAIRED) else Severity.WARNING
        yield Finding(code, severity, report.message, _JOURNAL if code is Code.DAEMON else "")


def _often_silent(node: Node, now: int) -> Iterator[Finding]:
    """Yield a finding if the node's last returns were within an hour. It ends an hour after the last one."""
    times = node.returned_at
    if len(times) < KEPT_RETURNS or times[-1] - times[0] > _HOUR or now - times[-1] > _HOUR:
        return
    yield Finding(
        Code.OFTEN_SILENT,
        Severity.WARNING,
        f"the node was down and came back {len(times)} times within {whole_seconds(times[-1] - times[0])}",
        "its server stalls, its network drops packets or its daemon restarts: see `journalctl -u pyswarm` and `vmstat "
        "1` there, and give busy services limits. To see their use of CPU and memory",
        command="pyswarm stats --no-stream",
    )


def _cloned(node: Node) -> Finding:
    return Finding(
        Code.CLONE,
        Severity.WARNING,
        f"the node is the machine at {node.status.addr}; a clone of it is refused at {', '.join(node.clones)}",
        "run `pyswarm leave` on the clone, or switch it off. If the clone has the right data, switch the other machine "
        "off, and follow `pyswarm info` on the clone",
    )


def _not_ready(view: View, node: Node, successor: Node | None, now: int) -> Finding:
    """Return the finding. `successor` is the ready node as which the same machine has joined again, if any."""
    cause = f" ({node.status.message})" if node.status.message else ""
    if node.status.state is not NodeState.DOWN:
        return Finding(Code.NODE, Severity.WARNING, f"node has no session with the leader yet{cause}")
    data = _binding_data(view, node)
    effect = "its tasks run on other nodes if there is room"
    if data:
        effect += f", except those that stay with its {data}"
    message = f"node is down{cause}: {effect}"
    is_expired = node.role is Role.WORKER and 0 < node.certificate_expires_at <= now  # a manager renews its own
    if is_expired and successor is None:  # starting it would not help
        return _with_expired_certificate(node, effect)
    if reports_engine_error(node) and (hang := hang_of(node)):  # its daemon is connected, and knows the cause
        return Finding(Code.NODE, Severity.ERROR, message, hang.message)
    is_only_daemon_down = node.status.relay_responds and is_silent(node) and not reports_engine_error(node)
    if is_only_daemon_down:
        message = f"node is down{cause}: its containers seem to run, and new tasks that need them wait for its daemon"
        return Finding(Code.NODE, Severity.ERROR, message, "see `systemctl status pyswarm` there")
    if successor is None:
        remedy = remedy_while_down(node)
        condition = "if it is gone for good"
    else:
        lost_labels = node.spec.labels.keys() - successor.spec.labels.keys()
        if lost_labels:  # removing the old entry would delete them
            return _with_lost_labels(node, successor, lost_labels)
        remedy = f"its machine has joined again as {successor.id}"
        condition = "to remove this old entry"
    if data or node.role is Role.MANAGER:  # the findings about its data and the quorum have the first steps
        return Finding(Code.NODE, Severity.ERROR, message, remedy)
    return Finding(Code.NODE, Severity.ERROR, message, f"{remedy}; {condition}", command=f"pyswarm node rm {node.id}")


def _binding_data(view: View, node: Node) -> str:
    """Return what keeps tasks on the node: `volumes`, `folders`, both, or nothing."""
    kinds = []
    used_volumes = (volume for volume in homed_on(view, node.id) if users_of(view, volume.spec.name))
    if any(policy_of(view, volume.labels).waits for volume in used_volumes):
        kinds.append("volumes")
    if any(paths.users_of(view, name) for name in folders_on(view, node.id)):
        kinds.append("folders")
    return " and ".join(kinds)


def _with_expired_certificate(node: Node, effect: str) -> Finding:
    return Finding(
        Code.NODE,
        Severity.ERROR,
        f"node is down, and its certificate has expired by the leader's clock: {effect}",
        f"if it is gone for good, run `pyswarm node rm {node.id}`. Otherwise let it join again, which keeps its "
        "id, labels and volumes. To print the command for it",
        command="pyswarm join-token worker",
    )


def _with_lost_labels(node: Node, successor: Node, keys: set[str]) -> Finding:
    labels = (f"{key}={node.spec.labels[key]}" for key in sorted(keys))
    flags = " ".join(f"--label-add {shlex.quote(label)}" for label in labels)
    return Finding(
        Code.NODE,
        Severity.ERROR,
        f"node is down: its machine has joined again as {successor.id}, without this old entry's labels",
        "to copy them",
        command=f"pyswarm node update {flags} {successor.id}",
    )


def _machine_keys(node: Node) -> list[tuple[str, str]]:
    """Return what two entries of one machine have in common: the hostname, with the hardware or with the address."""
    return [(hostname_of(node), value) for value in (node.machine_id, node.status.addr) if value]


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
    yield from _reported(view, service, live)
    yield from on_impaired_nodes(view, live)
    yield from of_hung_shares(view, service, live)


def _reported(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield the reports of the nodes with the service's tasks, as far as they can concern the service."""
    nodes, name = filter(None, map(view.node, {task.node_id for task in live})), service.spec.name
    own = list(filter(None, (view.network(item.network_id) for item in service.spec.task.networks)))
    is_published = bool(ingress_bindings(service) or settings_of(service.spec).routes)
    found: dict[Code, dict[str, list[str]]] = {code: {} for code in _PREDICATES}
    for node in with_overlaps(nodes, own):
        for report in _reports_of(node) if node.status.state is not NodeState.DOWN else ():
            code = _CODES.get(report.code, Code.HOST)
            if code is Code.DATA_PATH and not (is_published or _needs_path(view, node, report, own)):
                code = Code.HOST
            if code is Code.NETWORK and not any(network.id in report.ids for network in own):
                continue
            if code in found and (own or is_published or code is Code.DAEMON):
                found[code].setdefault(node.id, []).append(report.message)
    for code, texts in found.items():
        end = f": {_JOURNAL}" if code is Code.DAEMON else ""
        if reasons := {node_id: "; ".join(parts) + end for node_id, parts in texts.items()}:
            yield _finding(view, code, Severity.WARNING, _PREDICATES[code].format(name), reasons)


def _reports_of(node: Node) -> Iterator[NodeReport]:
    """Yield the node's reports, and a report for each problem that has only a text."""
    description = node.description or NodeDescription()
    coded = {report.message for report in description.reports}
    yield from description.reports
    yield from (NodeReport(ReportCode.HOST, text) for text in description.network_problems if text not in coded)
    yield from (NodeReport(Code.DAEMON, text) for text in description.daemon_errors)


def _needs_path(view: View, node: Node, report: NodeReport, networks: Sequence[Network]) -> bool:
    """Return whether a node that `node` does not reach has a task in one of the networks."""
    plain = {network.id for network in networks if not is_encrypted(network.spec.options)}
    peers = report.ids or (other.id for other in view.nodes() if other.id != node.id)
    tasks = (task for peer in peers for task in view.tasks_of_node(peer) if is_live(task))
    return bool(plain) and any(item.network_id in plain for task in tasks for item in task.spec.networks)


def _broken_tunnels(view: View, live: Sequence[Task]) -> dict[str, str]:
    """Return the failed handshakes of the nodes whose tasks use encrypted networks. The keys are node ids."""
    nodes = ((task, view.node(task.node_id)) for task in live)
    return {
        node.id: text
        for task, node in nodes
        if node is not None and (text := broken_tunnel(view, node)) and uses_encrypted_network(view, task)
    }


def unserved_router_ports(view: View, router: Service) -> Iterator[Finding]:
    ports = ingress_bindings(router)
    nodes = [node for node in view.nodes() if node.status.state is not NodeState.DOWN]
    errors = {}
    for node in nodes:
        if found := [error for error in node.port_errors if error.binding in ports]:
            errors[hostname_of(node)] = found
    if errors:
        host = min(errors)
        has_advice = all(error.owner for error in errors[host])
        count = f"{len(errors)} of {len(nodes)} {pluralize(len(nodes), 'node')}"
        yield Finding(
            Code.PORT,
            Severity.WARNING if len(errors) < len(nodes) else Severity.ERROR,
            f"{count} cannot serve the router's ports: {host}: {port_messages(errors[host])}",
            "or move the router"
            if has_advice
            else f"stop the program that `ss -lntp` shows on {host}, or move the router",
            command=_MOVE_ROUTER,
        )


def _finding(view: View, code: Code, severity: Severity, predicate: str, reasons: Mapping[str, str]) -> Finding:
    """`reasons` has node ids as keys."""
    first = min((hostname_of(node), text) for key, text in reasons.items() if (node := view.node(key)) is not None)
    return Finding(code, severity, f"{len(reasons)} {pluralize(len(reasons), 'node')} {predicate}", ": ".join(first))
