"""Groups findings by their cause, so that one cause gives one message."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from core.model import Availability, HostPath, Node, NodeState, Service, Volume
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, State
from core.settings.routes import ROUTER_NAME
from manager.queries.finding import CLUSTER, ROLLBACK_WARNING, Code, Finding, Severity, Subject, SubjectKind
from manager.queries.nodes import hostname_of
from manager.queries.releases import newest_release
from manager.queries.tasks import is_dead
from manager.state.store import View

_URGENT_WARNINGS = (
    *(Code.BACKUP, Code.CERTIFICATE, Code.CRON, Code.DISK, Code.FAILING_REQUESTS, Code.FAILURES),
    *(Code.RELEASE, Code.ROLLED_BACK, Code.VOLUME),
)
_REPORTED_SEPARATELY = (Code.DISK, Code.CERTIFICATE, Code.BACKUP)
"""Other problems of the same subject must not hide these."""
_EFFECTS_OF_A_LOST_NODE = (Code.NODE, Code.PLACEMENT, Code.VOLUME, Code.NO_SERVERS, Code.IMAGE, Code.ROUTER, Code.CRON)
_UNTIL_REPLACED = (Code.RELEASE, Code.ROLLED_BACK)
"""These become notes after an hour, but their problem ends only with the next successful change."""


@dataclass(slots=True)
class Problem:
    title: str
    is_urgent: bool = False
    stage: int = 0
    """See `Alert.stage`."""
    findings: list[Finding] = field(default_factory=list)
    """Those about the cause come first."""


class Problems(NamedTuple):
    by_key: Mapping[str, Problem]
    unresolved: frozenset[str]
    """Further keys that get no all-clear yet, for example because the loss of a node hides their state."""


def problems_in(view: View, findings: Iterable[Finding], now: int) -> Problems:
    """`findings` are those of the whole cluster, in the order of their subjects."""
    down = {node.id: node for node in view.nodes() if node.status.state is NodeState.DOWN}
    found: dict[str, Problem] = {}
    unresolved, urgent_owners = set(), set()
    for finding in sorted(findings, key=lambda finding: not _is_urgent(finding)):
        if not (finding.is_problem or finding.code in _UNTIL_REPLACED):
            continue
        owner = _owner(finding)
        is_urgent = _is_urgent(finding) or not finding.is_problem
        unresolved.add(key := _key(owner, finding.code, is_urgent))
        if not finding.is_problem or (not is_urgent and owner in urgent_owners):
            continue
        urgent_owners |= {owner} if is_urgent and finding.code not in _REPORTED_SEPARATELY else set()
        if (cause := _lost_node(view, down, owner, finding) or _failed_release(view, owner, finding, now)) is not None:
            owner, key = cause, _key(cause, Code.NODE, True)
        topic = "" if key.endswith("/") else f" ({finding.code})"
        problem = found.setdefault(key, Problem(f"{owner.kind} {owner.name}".strip() + topic))
        problem.findings.append(finding)
        problem.is_urgent |= is_urgent and not _is_planned(view, owner)
        problem.stage = max(problem.stage, _stage(view, owner, problem))
    for key, problem in found.items():
        problem.findings.sort(key=lambda finding: _key(_owner(finding), finding.code, True) != key)
    return Problems(found, frozenset(unresolved))


def _is_urgent(finding: Finding) -> bool:
    return finding.severity is Severity.ERROR or (finding.is_problem and finding.code in _URGENT_WARNINGS)


def _owner(finding: Finding) -> Subject:
    subject = finding.subject or CLUSTER
    if subject.kind is SubjectKind.SERVICE or (
        subject.kind is SubjectKind.ROUTE and finding.code is not Code.CERTIFICATE
    ):
        is_shared = subject.kind is SubjectKind.ROUTE and finding.code in (Code.ROUTER, Code.PORT)
        return Subject(SubjectKind.SERVICE, ROUTER_NAME if is_shared else finding.services[0])
    return subject._replace(name=finding.route.host) if finding.route is not None else subject


def _key(owner: Subject, code: Code, is_urgent: bool) -> str:
    return f"{owner.kind}/{owner.id or owner.name}/{'' if is_urgent and code not in _REPORTED_SEPARATELY else code}"


def _lost_node(view: View, down: Mapping[str, Node], owner: Subject, finding: Finding) -> Subject | None:
    """Return the node whose loss is the cause of a finding about something else."""
    places: Iterable[str] = ()
    if owner.kind is SubjectKind.VOLUME and (volume := view.get(Volume, owner.id)):
        places = (volume.node_id, volume.standby.place)
    elif owner.kind is SubjectKind.PATH and (path := view.get(HostPath, owner.id)):
        places = (path.node_id,)
    elif owner.kind is SubjectKind.IMAGE:
        places = down
    elif down and finding.code in _EFFECTS_OF_A_LOST_NODE and (service := _service(view, owner)):
        places = (task.node_id for task in view.tasks_of_service(service.id) if not is_dead(task))
    node = next(filter(None, map(down.get, places)), None)
    return None if node is None else Subject(SubjectKind.NODE, hostname_of(node), node.id)


def _failed_release(view: View, owner: Subject, finding: Finding, now: int) -> Subject | None:
    """Return the stack if its newest release has just failed because of this finding about one of its services."""
    service = _service(view, owner)
    release = newest_release(view, service.spec.labels.get(STACK, "")) if service else None
    if release is None or release.cause is None or now >= release.meta.updated_at + ROLLBACK_WARNING:
        return None
    is_cause = finding.code is Code.ROLLED_BACK or (release.state, release.cause.service) == (State.FAILED, owner.name)
    return Subject(SubjectKind.STACK, release.stack) if is_cause else None


def _is_planned(view: View, owner: Subject) -> bool:
    """Return whether the owner is a drained node, or a service of a running release. Their problems are often brief."""
    if node := view.node(owner.id) if owner.kind is SubjectKind.NODE else None:
        return node.spec.availability is Availability.DRAIN
    service = _service(view, owner)
    release = newest_release(view, service.spec.labels.get(STACK, "")) if service else None
    return release is not None and release.state in ACTIVE


def _stage(view: View, owner: Subject, problem: Problem) -> int:
    """Return a number that rises with a further failed release, a volume's further problem, or an expiry."""
    if owner.kind is SubjectKind.STACK and (release := newest_release(view, owner.name)):
        return release.number
    if owner.kind is SubjectKind.VOLUME:
        return len(problem.findings)
    return owner.kind is SubjectKind.ROUTE and problem.findings[-1].severity is Severity.ERROR


def _service(view: View, owner: Subject) -> Service | None:
    return view.service_by_name(owner.name) if owner.kind is SubjectKind.SERVICE else None
