"""Findings about the cluster as a whole, and the list of the findings about all of its objects."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from core.model import Node, Reachability, Service
from core.model.autoscale import AutoscaleStatus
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
    of_cluster = (*of_versions(view), *of_conversion(view), *of_notifiers(view))
    return [*of_cluster, *of_nodes(view, now), *of_clocks(view), *of_data, *of_stacks]


def of_managers(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Yield the findings about the quorum. `nodes` have the reachability that the leader sees."""
    yield from of_outdated_managers(nodes)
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


def _repair_of(manager: Node) -> str:
    if manager.description is not None and manager.description.has_other_version:
        return "upgrade it with `pyswarm node upgrade`"
    return "repair its disk" if manager.has_hung_disk else "restart it"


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
