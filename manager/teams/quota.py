"""Counts what a team's specs ask for, and refuses a change that raises it above the quota."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import astuple, dataclass, replace
from typing import NamedTuple

from core.errors import PermissionDenied
from core.model import (
    Config,
    Environment,
    Image,
    Network,
    Quota,
    Release,
    ResourceRequirements,
    RunOptions,
    Secret,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    Team,
    TeamSpec,
)
from core.settings.releases import ACTIVE, State
from core.settings.service import settings_of
from core.settings.teams import RESOURCES, Resource, is_own, limits_of
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.images.catalog import stored_size
from manager.rules.releases import changed_services, count_of, target_of
from manager.rules.tasks import is_live, satisfies
from manager.rules.teams import suits_team, team_of
from manager.state.store import View

_NEAR = 0.9
"""A team that has used this share of a quota gets a warning."""
_DEFAULT_CPU_PERIOD = 100_000
"""In microseconds."""

_SpecsByService = Mapping[str, Sequence[ServiceSpec]]
"""The specs that each service has or may get, by its name in lower case."""


@dataclass(frozen=True, slots=True)
class _Usage:
    """The tasks, CPUs and memory that count against a quota."""

    tasks: int = 0
    nano_cpus: int = 0
    memory_bytes: int = 0

    def __add__(self, other: _Usage) -> _Usage:
        return _Usage(
            tasks=self.tasks + other.tasks,
            nano_cpus=self.nano_cpus + other.nano_cpus,
            memory_bytes=self.memory_bytes + other.memory_bytes,
        )

    @staticmethod
    def largest(usages: Sequence[_Usage]) -> _Usage:
        """Return the maximum of each resource."""
        return _Usage(
            tasks=max(usage.tasks for usage in usages),
            nano_cpus=max(usage.nano_cpus for usage in usages),
            memory_bytes=max(usage.memory_bytes for usage in usages),
        )


class Excess(NamedTuple):
    """A resource that a change raises above the quota."""

    reason: str
    flag: str
    """The flag of `team update` with which the change fits."""
    hint: str


def usage_of(view: View, team: Team, planned: Iterable[ServiceSpec] = ()) -> Quota:
    """Return what counts against the team's quota, also during a release of the `planned` specs.

    A release can stop at any step. So while it is active, each service counts with the largest of its specs.
    """
    specs_by_service: dict[str, list[ServiceSpec]] = defaultdict(list)
    for spec in (*_possible_specs(view, team.spec), *planned):
        specs_by_service[spec.name.lower()].append(spec)
    total = _Usage()
    for versions in specs_by_service.values():
        usages = [_usage_of_spec(view, team.spec, spec, specs_by_service) for spec in versions]
        total += _Usage.largest(usages)
    images = [image for image in view.all(Image) if is_own(team.spec, image.spec.name)]
    return Quota(
        tasks=total.tasks,
        nano_cpus=total.nano_cpus,
        memory_bytes=total.memory_bytes,
        image_bytes=stored_size(images),
        objects=len(specs_by_service) + _count_other_objects(view, team.spec),
    )


@contextmanager
def within_quota(view: View, name: str) -> Iterator[None]:
    """Raise PermissionDenied if the block's writes to `view` raise the usage of the name's team above its quota."""
    team = team_of(view, name)
    if team is None or not _has_quota(team):
        yield
        return
    before = usage_of(view, team)
    yield
    if found := list(excesses(team.spec, before, usage_of(view, team))):
        reasons = ". It also ".join(excess.reason for excess in found)
        flags = " ".join(excess.flag for excess in found)
        hints = "".join(excess.hint for excess in found)
        raise PermissionDenied(
            f"{name} {reasons}. Use less, or ask an admin for `pyswarm team update {team.spec.name} {flags}`{hints}"
        )


def excesses(team: TeamSpec, before: Quota, after: Quota) -> Iterator[Excess]:
    """Yield the resources whose usage rises above the quota."""
    for resource, most in _by_resource(team.quota).items():
        old = _by_resource(before)[resource]
        new = _by_resource(after)[resource]
        if most and new > most and new > old:
            reason = (
                f"exceeds the quota of team {team.name} for {resource.noun}: the team has "
                f"{resource.show(old)} of {resource.show(most)}, and would have {resource.show(new)}"
            )
            yield Excess(reason, f"--max-{resource.flag} {resource.as_argument(new)}", resource.hint)


def of_teams(view: View) -> Iterator[Finding]:
    """Yield a finding for each quota that is nearly used up."""
    for team in filter(_has_quota, view.all(Team)):
        subject = Subject(SubjectKind.TEAM, team.spec.name, team.id)
        usage = _by_resource(usage_of(view, team))
        for resource, most in _by_resource(team.spec.quota).items():
            used = usage[resource]
            if most and used >= most * _NEAR:
                message = (
                    f"the team has {resource.show(used)} of its quota of {resource.show(most)} for {resource.noun}"
                )
                command = f"pyswarm team update {team.spec.name} --max-{resource.flag} ..."
                yield Finding(Code.QUOTA, Severity.WARNING, message, "to raise it", command=command, subject=subject)


def _has_quota(team: Team) -> bool:
    return team.spec.quota != Quota()


def _by_resource(quota: Quota) -> dict[Resource, int]:
    return dict(zip(RESOURCES, astuple(quota), strict=True))


def _count_other_objects(view: View, team: TeamSpec) -> int:
    """Count the team's networks, secrets, configs and stacks with variables. An object's versions count as one."""
    networks = [network.spec.name for network in view.all(Network) if not network.removed]
    secrets = {secret.spec.name for secret in view.all(Secret)}
    configs = {config.spec.name for config in view.all(Config)}
    stacks = [environment.stack for environment in view.all(Environment)]
    return sum(is_own(team, name) for name in (*networks, *secrets, *configs, *stacks))


def _possible_specs(view: View, team: TeamSpec) -> Iterator[ServiceSpec]:
    """Yield the team's present specs, those of tasks that still run, and those that releases or reverts would set."""
    for service in view.services():
        if is_own(team, service.spec.name):
            yield service.spec
            yield from _running_specs(view, service)
    for release in view.all(Release):
        if release.state in ACTIVE and is_own(team, release.stack):
            yield from _target_specs(view, release)
            # A cancellation reverts any release.
            yield from _target_specs(view, replace(release, state=State.REVERTING))


def _running_specs(view: View, service: Service) -> Iterator[ServiceSpec]:
    """Yield a spec for each version that has live tasks, with the number of these tasks as its replicas."""
    by_version: dict[int, list[TaskSpec]] = defaultdict(list)
    for task in filter(is_live, view.tasks_of_service(service.id)):
        by_version[task.spec_version].append(task.spec)
    for task_specs in by_version.values():
        yield replace(service.spec, task=task_specs[0], replicas=len(task_specs))


def _target_specs(view: View, release: Release) -> Iterator[ServiceSpec]:
    for item in changed_services(release):
        target = target_of(release, item, view.service_by_name(item.name))
        if target is not None:
            yield target


def _usage_of_spec(view: View, team: TeamSpec, spec: ServiceSpec, specs: _SpecsByService) -> _Usage:
    """Return the usage of one service. A task counts with its limit or its reservation, whichever is larger."""
    sidecar = settings_of(spec).sidecar
    if sidecar and (main_specs := specs.get(sidecar.main.lower())):
        tasks = max(_most_tasks(view, team, main) for main in main_specs)
    else:
        tasks = _most_tasks(view, team, spec)
    limits = limits_of(team, spec.task)
    resources = spec.task.resources or ResourceRequirements()
    reserved = resources.reservations or limits
    return _Usage(
        tasks=tasks,
        nano_cpus=tasks * max(limits.nano_cpus, reserved.nano_cpus, _cpu_quota_of(spec.task)),
        memory_bytes=tasks * max(limits.memory_bytes, reserved.memory_bytes),
    )


def _cpu_quota_of(spec: TaskSpec) -> int:
    """Return the limit that the option `cpu_quota` sets, in billionths of a CPU."""
    options = spec.container.run_options or RunOptions()
    return options.cpu_quota * 10**9 // (options.cpu_period or _DEFAULT_CPU_PERIOD)


def _most_tasks(view: View, team: TeamSpec, spec: ServiceSpec) -> int:
    """Return how many tasks the spec can ask for at one time."""
    if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
        return sum(satisfies(node, spec.task) and suits_team(team, node) for node in view.nodes())
    if spec.mode.is_job:
        return min(spec.concurrency, spec.completions)
    autoscale = settings_of(spec).autoscale
    return autoscale.maximum if autoscale and count_of(spec) else count_of(spec)
