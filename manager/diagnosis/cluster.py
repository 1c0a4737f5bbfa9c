"""Findings about the cluster as a whole, and the list of the findings about all of its objects."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from core.host_port import parse_host_port
from core.model import Node, NodeState, Reachability, Service
from core.model.autoscale import AutoscaleStatus
from core.model.cluster import FormerManager
from core.model.node import LeaderFault
from manager.diagnosis.clocks import of_clocks
from manager.diagnosis.encryption import of_conversion
from manager.diagnosis.nodes import of_nodes, subject_of_node
from manager.diagnosis.releases import of_expiries, of_releases, of_worse_paths
from manager.diagnosis.route_check import RouteCheck
from manager.diagnosis.versions import of_outdated_managers, of_versions
from manager.finding import CLUSTER, Code, Finding, Severity, Subject, SubjectKind, about, subject_of
from manager.images.findings import of_images
from manager.notifications.notifiers import of_notifiers
from manager.routing.certificates.findings import of_gateway
from manager.routing.exposure import of_open_ports
from manager.rules.nodes import hostname_of
from manager.state.store import View
from manager.storage.paths.advice import of_paths
from manager.storage.targets import of_targets
from manager.storage.volumes.findings import of_volumes
from manager.storage.volumes.unnamed import of_left_data
from manager.teams.findings import of_tokens
from manager.teams.quota import of_teams
from manager.workloads.autoscaler.findings import of_autoscaler

_ORDER = {kind: number for number, kind in enumerate(SubjectKind)}


def of_objects(view: View, now: int) -> list[Finding]:
    """Return the findings about all objects except services."""
    of_data = (
        *of_volumes(view, now),
        *of_left_data(view, now),
        *of_targets(view, now),
        *of_gateway(view, now),
        *of_paths(view),
        *of_images(view),
        *of_teams(view),
        *of_tokens(view, now),
    )
    of_stacks = (*of_releases(view, now), *of_worse_paths(view, now), *of_expiries(view, now))
    of_cluster = (*_of_former_managers(view), *of_versions(view), *of_conversion(view), *of_notifiers(view))
    return [*of_cluster, *of_nodes(view, now), *of_clocks(view), *of_data, *of_stacks]


def _of_former_managers(view: View) -> Iterator[Finding]:
    for manager in view.cluster.former_managers if view.cluster is not None else ():
        if manager.has_returned and not any(_has_joined_as(manager, node) for node in view.nodes()):
            name = f"{manager.hostname} at {manager.addr}" if manager.addr else manager.hostname
            message = f"the removed manager {name} runs again, and is kept out of the cluster"
            remedy = "switch it off, or run `pyswarm leave --force` on it and join it again; its volumes stay"
            yield Finding(Code.REMOVED_MANAGER, Severity.WARNING, message, remedy, subject=CLUSTER)


def _has_joined_as(former: FormerManager, node: Node) -> bool:
    """Return whether the machine is now this node. Its last call as a manager is reported for some time."""
    has_its_address = not former.addr or parse_host_port(former.addr).host == node.status.addr
    return has_its_address and hostname_of(node) == former.hostname


def of_managers(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Yield the findings about the quorum. `nodes` have the reachability that the leader sees."""
    yield from of_outdated_managers(nodes)
    yield from (_of_faulty_leader(node) for node in nodes if node.leader_fault)
    managers = [(node, node.manager.reachability) for node in nodes if node.manager is not None]
    lost = [node for node, reachability in managers if reachability is not Reachability.REACHABLE]
    reachable = len(managers) - len(lost)
    spare = reachable - (len(managers) // 2 + 1)
    effect = f"the cluster can lose {spare} more" if spare > 0 else "one more failure stops all changes"
    for node in lost:
        yield Finding(
            Code.QUORUM,
            Severity.ERROR,
            f"manager cannot be reached; {reachable} of {len(managers)} answer: {effect}",
            f"{_repair_of(node)}, or remove it with `pyswarm node demote` and `pyswarm node rm` and add a new one",
            subject=subject_of_node(node),
        )
    if len(managers) == 2 and not lost:
        message = "two managers tolerate no failure: if either fails, the cluster cannot be changed"
        yield Finding(Code.QUORUM, Severity.WARNING, message, "add a third, or demote one", subject=CLUSTER)


def _of_faulty_leader(leader: Node) -> Finding:
    if leader.leader_fault == LeaderFault.DEAF:
        message = "the leader reaches the other managers, but does not hear their nodes, so the fault is its own"
        remedy = _open_port(leader)
    else:
        message = "the leader gets too little CPU time, so changes are slow or fail"
        remedy = "find what uses its CPUs or memory, or give it more"
    return Finding(Code.LEADER, Severity.ERROR, message, remedy, subject=subject_of_node(leader))


def _open_port(manager: Node) -> str:
    assert manager.manager is not None
    return f"open its TCP port {manager.manager.addr.rpartition(':')[2]} for the other nodes"


def _repair_of(manager: Node) -> str:
    if manager.description is not None and manager.description.has_other_version:
        return "upgrade it with `pyswarm node upgrade`"
    if manager.has_hung_disk:
        return "repair its disk"
    # A node that is ready has a connection to the leader, so only the other direction fails.
    return f"{_open_port(manager)} or restart it" if manager.status.state is NodeState.READY else "restart it"


def completed(
    service: Service, own: Iterable[Finding], routes: RouteCheck, autoscaling: Sequence[AutoscaleStatus], now: int
) -> list[Finding]:
    """Return the findings of a service's status, and those that need what only the leader knows."""
    of_routes = (*routes.of_service(service), *of_open_ports(service.spec))
    return about(subject_of(service), [*own, *of_routes, *of_autoscaler(service, autoscaling, now)])


def merged(findings: Iterable[Finding]) -> Sequence[Finding]:
    """Return the findings ordered by subject and severity. Equal findings about one subject become one."""
    unique: dict[tuple[Subject | None, str], Finding] = {}
    for finding in sorted(findings, key=_order):
        key = finding.subject, finding.message
        if (first := unique.setdefault(key, finding)) is not finding:
            unique[key] = replace(first, services=tuple(sorted({*first.services, *finding.services})))
    return list(unique.values())


def _order(finding: Finding) -> tuple[int, str, str, int]:
    subject = finding.subject or CLUSTER
    return _ORDER[subject.kind], subject.name, subject.id, finding.severity
