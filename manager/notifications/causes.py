"""Groups findings by their cause, so that one cause gives one message."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from core.model import Availability, HostPath, Node, NodeState, Release, Service, Volume
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, State
from core.settings.routes import ROUTER_NAME
from manager.finding import CLUSTER, ROLLBACK_WARNING, Code, Finding, Severity, Subject, SubjectKind
from manager.rules.impairments import hang_of
from manager.rules.nodes import hostname_of
from manager.rules.pressure import shortages_of
from manager.rules.releases import newest_release
from manager.rules.tasks import is_dead
from manager.state.store import View

_URGENT_WARNINGS = (
    Code.BACKUP,
    Code.CERTIFICATE,
    Code.CLONE,
    Code.CRON,
    Code.DISK,
    Code.FAILING_REQUESTS,
    Code.FAILURES,
    Code.MEMBERS,
    Code.OFTEN_SILENT,
    Code.OUT_OF_MEMORY,
    Code.OUTLIER,
    Code.PACKET_LOSS,
    Code.PRESSURE,
    Code.RELEASE,
    Code.ROLLED_BACK,
    Code.VOLUME,
    Code.WORSE_PATHS,
)
_REPORTED_SEPARATELY = (
    Code.DISK,
    Code.CERTIFICATE,
    Code.BACKUP,
    Code.CLONE,
    Code.MTU,
    Code.OFTEN_SILENT,
    Code.OUT_OF_MEMORY,
    Code.PACKET_LOSS,
    Code.PRESSURE,
)
"""Other problems of the same subject must not hide these."""
_EFFECTS_OF_A_LOST_NODE = (
    Code.OUTLIER,
    Code.NODE,
    Code.MEMBERS,
    Code.PLACEMENT,
    Code.VOLUME,
    Code.NO_SERVERS,
    Code.IMAGE,
    Code.ROUTER,
    Code.CRON,
)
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


class _Cause(NamedTuple):
    """The cause under which findings are grouped into one message."""

    owner: Subject
    topic: Code | None = None
    """None for the owner's main problem, which collects its urgent findings."""

    @property
    def key(self) -> str:
        """The value of `Alert.key`, which is stored."""
        return f"{self.owner.kind}/{self.owner.id or self.owner.name}/{self.topic or ''}"

    @property
    def title(self) -> str:
        owner = f"{self.owner.kind} {self.owner.name}".strip()
        return f"{owner} ({self.topic})" if self.topic else owner


def problems_in(view: View, findings: Iterable[Finding], now: int) -> Problems:
    """Group the findings of the whole cluster, which are in the order of their subjects, into problems."""
    down = {node.id: node for node in view.nodes() if node.status.state is NodeState.DOWN}
    found: dict[str, Problem] = {}
    unresolved: set[str] = set()
    urgent_owners: set[Subject] = set()
    urgent_first = sorted(findings, key=is_urgent_finding, reverse=True)
    urgent_counts = Counter(_owner(finding) for finding in urgent_first if is_urgent_finding(finding))
    for finding in urgent_first:
        if not finding.is_problem:
            if finding.code in _UNTIL_REPLACED:
                unresolved.add(_own_cause(finding, is_urgent=True).key)
            continue
        is_urgent = is_urgent_finding(finding)
        own = _own_cause(finding, is_urgent)
        unresolved.add(own.key)
        if own.topic is None:
            urgent_owners.add(own.owner)
        elif not is_urgent and own.owner in urgent_owners:
            continue
        lost_node = _lost_node(view, down, own.owner, finding, is_only_problem=urgent_counts[own.owner] == 1)
        origin = lost_node or _failed_release(view, own.owner, finding, now)
        cause = own if origin is None else _Cause(origin)
        problem = found.setdefault(cause.key, Problem(cause.title))
        problem.findings.append(finding)
        if is_urgent and not _is_planned(view, cause.owner) and not _has_only_busy_cpus(view, cause):
            problem.is_urgent = True
        problem.stage = max(problem.stage, _stage(view, cause, problem))
    for key, problem in found.items():
        _put_effects_last(problem, key)
    return Problems(found, frozenset(unresolved))


def _put_effects_last(problem: Problem, key: str) -> None:
    def is_effect(finding: Finding) -> bool:
        return _own_cause(finding, is_urgent=True).key != key

    problem.findings.sort(key=is_effect)


def is_urgent_finding(finding: Finding) -> bool:
    return finding.severity is Severity.ERROR or (finding.is_problem and finding.code in _URGENT_WARNINGS)


def _owner(finding: Finding) -> Subject:
    """Return the object that a message names. Except for certificates, a route's findings belong to a service."""
    subject = finding.subject or CLUSTER
    is_route = subject.kind is SubjectKind.ROUTE
    if is_route and finding.code in (Code.ROUTER, Code.PORT):
        return Subject(SubjectKind.SERVICE, ROUTER_NAME)
    if subject.kind is SubjectKind.SERVICE or (is_route and finding.code is not Code.CERTIFICATE):
        return Subject(SubjectKind.SERVICE, finding.services[0])
    if finding.route is not None:
        return subject._replace(name=finding.route.host)
    return subject


def _own_cause(finding: Finding, is_urgent: bool) -> _Cause:
    """Return the cause that the finding has unless a lost node or a failed release explains it."""
    if is_urgent and finding.code not in _REPORTED_SEPARATELY:
        return _Cause(_owner(finding))
    return _Cause(_owner(finding), finding.code)


def _lost_node(
    view: View, down: Mapping[str, Node], owner: Subject, finding: Finding, is_only_problem: bool
) -> Subject | None:
    """Return the node whose loss is the cause of a finding about something else."""
    places: Iterable[str] = ()
    if owner.kind is SubjectKind.VOLUME and (volume := view.get(Volume, owner.id)):
        # The standby node explains a failed standby copy, but no other problem, such as a failed backup.
        is_about_standby = is_only_problem and bool(volume.standby.error)
        places = (volume.node_id, volume.standby.place) if is_about_standby else (volume.node_id,)
    elif owner.kind is SubjectKind.PATH and (path := view.get(HostPath, owner.id)):
        places = (path.node_id,)
    elif owner.kind is SubjectKind.IMAGE:
        places = down
    elif down and finding.code in _EFFECTS_OF_A_LOST_NODE and (service := _service(view, owner)):
        places = (task.node_id for task in view.tasks_of_service(service.id) if not is_dead(task))
    for node_id in places:
        if node_id in down:
            return Subject(SubjectKind.NODE, hostname_of(down[node_id]), node_id)
    return None


def _failed_release(view: View, owner: Subject, finding: Finding, now: int) -> Subject | None:
    """Return the stack if its newest release has just failed because of this finding about one of its services."""
    release = _release_of(view, owner)
    if release is None or release.cause is None or now >= release.meta.updated_at + ROLLBACK_WARNING:
        return None
    has_caused_failure = release.state == State.FAILED and release.cause.service == owner.name
    if finding.code is Code.ROLLED_BACK or has_caused_failure:
        return Subject(SubjectKind.STACK, release.stack)
    return None


def _is_planned(view: View, owner: Subject) -> bool:
    """Return whether the owner is a drained node, or a service of a running release. Their problems are often brief."""
    if owner.kind is SubjectKind.NODE:
        node = view.node(owner.id)
        return node is not None and node.spec.availability is Availability.DRAIN
    release = _release_of(view, owner)
    return release is not None and release.state in ACTIVE


def _has_only_busy_cpus(view: View, cause: _Cause) -> bool:
    return cause.topic is Code.PRESSURE and not shortages_of(view.node(cause.owner.id))


def _stage(view: View, cause: _Cause, problem: Problem) -> int:
    """Return a number that rises with a further failed release, problem of a volume, shortage, hang or expiry."""
    owner = cause.owner
    if cause.topic is Code.PRESSURE:
        return len(shortages_of(view.node(owner.id)))
    if owner.kind is SubjectKind.NODE and cause.topic is None and hang_of(view.node(owner.id)):
        return 1  # a manager is unreachable before it reports its disk
    if owner.kind is SubjectKind.STACK and (release := newest_release(view, owner.name)):
        return release.number
    if owner.kind is SubjectKind.VOLUME:
        return len(problem.findings)
    if owner.kind is SubjectKind.ROUTE and problem.findings[-1].severity is Severity.ERROR:
        return 1
    return 0


def _release_of(view: View, owner: Subject) -> Release | None:
    """Return the newest release of the owner's stack, if the owner is a service."""
    service = _service(view, owner)
    if service is None:
        return None
    return newest_release(view, service.spec.labels.get(STACK, ""))


def _service(view: View, owner: Subject) -> Service | None:
    return view.service_by_name(owner.name) if owner.kind is SubjectKind.SERVICE else None
