"""Counts what a team's specs ask for, and refuses a change that raises it above the quota."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import astuple, replace

from core.errors import PermissionDenied
from core.model import (
    Config,
    Image,
    Network,
    Quota,
    Release,
    Secret,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    Team,
    TeamSpec,
)
from core.settings.releases import ACTIVE, State
from core.settings.service import settings_of
from core.settings.teams import RESOURCES, is_own, limits_of
from manager.images.catalog import stored_size
from manager.queries.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.queries.releases import changed_services, count_of, target_of
from manager.queries.tasks import is_live, satisfies
from manager.queries.teams import suits_team, team_of
from manager.state.store import View

_NEAR = 0.9


def usage_of(view: View, team: Team) -> Quota:
    """Return what counts against the team's quota.

    A release can stop at any step. So while it is active, each service counts with the largest of its specs.
    """
    own, specs = team.spec, defaultdict[str, list[ServiceSpec]](list)
    for spec in _possible_specs(view, own):
        specs[spec.name.lower()].append(spec)
    largest = [
        tuple(map(max, zip(*(_count(view, own, spec, specs) for spec in each), strict=True))) for each in specs.values()
    ]
    tasks, cpus, memory = map(sum, zip((0, 0, 0), *largest, strict=True))
    named = [item for item in view.all(Network) if not item.removed]
    names = [item.spec.name for item in named] + [*{item.spec.name for item in view.all(Secret)}]
    names += {item.spec.name for item in view.all(Config)}
    images = stored_size(image for image in view.all(Image) if is_own(own, image.spec.name))
    return Quota(tasks, cpus, memory, images, len(specs) + sum(is_own(own, name) for name in names))


@contextmanager
def within_quota(view: View, name: str) -> Iterator[None]:
    """Raise PermissionDenied if the block's writes to `view` raise the usage of the name's team above its quota."""
    team = team_of(view, name)
    before = usage_of(view, team) if team is not None and team.spec.quota != Quota() else None
    yield
    if team is None or before is None:
        return
    for resource, old, new, most in zip(
        RESOURCES, *map(astuple, (before, usage_of(view, team), team.spec.quota)), strict=True
    ):
        if new > max(old, most) and most:
            raise PermissionDenied(
                f"{name} exceeds the quota of team {team.spec.name} for {resource.noun}: the team has "
                f"{resource.show(old)} of {resource.show(most)}, and would have {resource.show(new)}. Use less, or ask "
                f"an admin for `pyswarm team update {team.spec.name} --max-{resource.flag} ...`"
            )


def of_teams(view: View) -> Iterator[Finding]:
    """Yield a finding for each quota that is nearly used up."""
    for team in (team for team in view.all(Team) if team.spec.quota != Quota()):
        subject = Subject(SubjectKind.TEAM, team.spec.name, team.id)
        for resource, used, most in zip(
            RESOURCES, astuple(usage_of(view, team)), astuple(team.spec.quota), strict=True
        ):
            if most and used >= most * _NEAR:
                message = (
                    f"the team has {resource.show(used)} of its quota of {resource.show(most)} for {resource.noun}"
                )
                command = f"pyswarm team update {team.spec.name} --max-{resource.flag} ..."
                yield Finding(Code.QUOTA, Severity.WARNING, message, "to raise it", command=command, subject=subject)


def _possible_specs(view: View, team: TeamSpec) -> Iterator[ServiceSpec]:
    """Yield the team's present specs, those of tasks that still run, and those that releases or reverts would set."""
    for service in (service for service in view.services() if is_own(team, service.spec.name)):
        running = defaultdict[int, list[TaskSpec]](list)
        for task in filter(is_live, view.tasks_of_service(service.id)):
            running[task.spec_version].append(task.spec)
        yield service.spec
        yield from (replace(service.spec, task=same[0], replicas=len(same)) for same in running.values())
    for release in (item for item in view.all(Release) if item.state in ACTIVE and is_own(team, item.stack)):
        for way in (release, replace(release, state=State.REVERTING)):  # a cancellation reverts any release
            yield from filter(
                None, (target_of(way, item, view.service_by_name(item.name)) for item in changed_services(way))
            )


def _count(view: View, team: TeamSpec, spec: ServiceSpec, specs: Mapping[str, list[ServiceSpec]]) -> tuple[int, ...]:
    """Return the tasks, nano-CPUs and bytes of memory of one service."""
    sidecar, limits = settings_of(spec).sidecar, limits_of(team, spec.task)
    reserved = (spec.task.resources and spec.task.resources.reservations) or limits
    number = max(_tasks(view, team, main) for main in (sidecar and specs.get(sidecar.main.lower())) or [spec])
    return (
        number,
        number * max(limits.nano_cpus, reserved.nano_cpus),
        number * max(limits.memory_bytes, reserved.memory_bytes),
    )


def _tasks(view: View, team: TeamSpec, spec: ServiceSpec) -> int:
    if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
        return sum(satisfies(node, spec.task) and suits_team(team, node) for node in view.nodes())
    if spec.mode.is_job:
        return min(spec.concurrency, spec.completions)
    autoscale = settings_of(spec).autoscale
    return autoscale.maximum if autoscale and count_of(spec) else count_of(spec)
