"""Turns a request into a release: compares the wanted specs with the stack's services. Changes nothing."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

from core.docker.images import images_of
from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, ServiceRefused
from core.model import (
    DependencyCondition,
    Release,
    ReleasedService,
    ReleaseOptions,
    ReleaseRequest,
    ReleaseWatch,
    Service,
    ServiceSpec,
)
from core.model.container import ConfigReference, SecretReference
from core.model.secrets_and_configs import key_of, name_of, noun_of, references_of, referring_to
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, FOR_DATA, Action, Revert, Spared, State
from core.settings.service import settings_of, with_kept_replicas
from manager.images.catalog import with_pinned_image
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_status import HALTED, has_unfinished_revert, state_of
from manager.releases.backups import planned_backups
from manager.releases.external import with_newest_external
from manager.releases.one_shots import ran_to_completion
from manager.releases.plan.defaults import with_default_orders
from manager.releases.plan.order import Dependencies, in_order
from manager.releases.plan.removals import with_removal_times
from manager.releases.plan.services import with_plans
from manager.releases.plan.smoke_tests import action_of_test, check_smoke_test, with_tested_services
from manager.releases.restarts import left_off, restarted_specs
from manager.routing.route_checks import with_route_ports
from manager.rules.closed_ports import check_not_only_opening, with_closed_ports
from manager.rules.logins import login_of, with_login
from manager.rules.release_contents import Specs, packed
from manager.rules.releases import (
    active_release,
    changed_services,
    count_of,
    is_first,
    is_same_spec,
    last_change,
    releases_of,
    restorable,
    services_of,
    unpacked,
    without_restarts,
)
from manager.rules.stopped import awaits_first_start, is_stopped, with_dependencies
from manager.rules.teams import keeps_credentials
from manager.scheduler.memory import MemoryUse
from manager.state.store import View
from manager.storage.migrations import replaced_volumes
from manager.storage.volumes.problems import check_backup_targets, check_complete_backups
from manager.transactions.networks import with_network_ids
from manager.validation import validate_service_spec

_UNCHANGED = (Action.KEEP, Action.SKIP)
_WITHOUT_RUN = {Action.CREATE: Action.SKIP, Action.UPDATE: Action.SKIP, Action.RUN: Action.KEEP}


class _Goal(NamedTuple):
    specs: Mapping[str, ServiceSpec]
    """The services that the request names."""
    removed: Collection[str]
    rollback_to: int = 0
    undoes: int = 0


def plan_release(view: View, request: ReleaseRequest, memory: MemoryUse) -> Release:
    """Return the release for a request, without an id. The request's networks, secrets and configs must exist."""
    releases = releases_of(view, request.stack)
    services = services_of(view, request.stack)
    goal = _goal(view, request, services)
    versions = without_restarts(releases)
    inherited = _inherited(view, versions[0], services) if versions and not request.options.is_restart else {}
    plan = _Plan(view, request, goal, services, inherited)
    changed = plan.changed
    watch = None
    if request.options.is_safe:
        watch = ReleaseWatch()
        changed = with_removal_times(view, changed, services, plan.wanted)
    options = replace(request.options, may_stop_first=_without_order(request, goal, versions, plan.wanted))
    restores = goal.rollback_to or next((item.previous for item in releases if item.number == goal.undoes), 0)
    if request.is_rollback:
        options = _with_commit_of_first(options, (item for item in releases if item.number == restores))
    elif options.is_restart:
        options = _with_commit_of_first(options, (item for item in releases if item.state != State.REVERTED))
    release = Release(
        stack=request.stack,
        number=releases[0].number + 1 if releases else 1,
        options=options,
        services=(*in_order(view, changed, plan.wanted, request.options.is_safe), *plan.kept),
        specs=packed(Specs(plan.wanted, plan.earlier)),
        has_specs=True,
        pins=pins_of(plan.wanted.values()),
        earlier_pins=pins_of(plan.earlier.values()),
        is_rollback=request.is_rollback,
        rollback_to=goal.rollback_to,
        undoes=goal.undoes,
        restores=restores,
        previous=next((item.number for item in versions if item.state == State.SUCCEEDED), 0),
        backups=planned_backups(view, changed, plan.wanted, request.is_rollback),
        watch=watch,
    )
    return with_tested_services(view, with_plans(view, release, memory)) if watch is not None else release


def _with_commit_of_first(options: ReleaseOptions, releases: Iterator[Release]) -> ReleaseOptions:
    source = next(releases, Release()).options
    return replace(options, commit=source.commit, commit_time=source.commit_time, is_dirty=source.is_dirty)


def _without_order(
    request: ReleaseRequest, goal: _Goal, versions: Sequence[Release], names: Collection[str]
) -> tuple[str, ...]:
    """Return those of `names` whose files state no order. Earlier files count for services that the request lacks."""
    earlier = [*versions[:1], *(item for item in versions if item.number == goal.rollback_to)]
    found = {name for release in earlier for name in release.options.may_stop_first}
    found -= {item.spec.name for item in request.services}
    found.update(request.options.may_stop_first)
    return tuple(sorted(found.intersection(names)))


class _Plan:
    """The action for each service of a stack, and the specs after the release and after its revert."""

    def __init__(
        self,
        view: View,
        request: ReleaseRequest,
        goal: _Goal,
        services: Mapping[str, Service],
        inherited: Mapping[str, ServiceSpec | None],
    ) -> None:
        self._view = view
        self._request = request
        self._goal = goal
        self._inherited = inherited
        self._stopped = _found_stopped(view, request, goal, services)
        self._after = {item.spec.name: item.after for item in request.services}
        current = {name: service.spec for name, service in services.items()}
        self.wanted = {name: spec for name, spec in (current | dict(goal.specs)).items() if name not in goal.removed}
        self.earlier: dict[str, ServiceSpec] = {}
        self.changed: list[ReleasedService] = []
        self.kept: list[ReleasedService] = []
        # Only new files can turn a one-shot service into another kind.
        former_one_shots = _present_one_shots(services) - self._after.keys()
        one_shots = _one_shots(self.wanted.values()) | former_one_shots
        for name in self._after:
            with about_service(name):
                check_smoke_test(self.wanted[name], self.wanted)
        self._tests = {name for name, spec in self.wanted.items() if settings_of(spec).smoke_test}
        for name in [*sorted({*self.wanted, *current, *inherited} - self._tests), *sorted(self._tests)]:
            self._add(name, services.get(name), name in one_shots)

    def _tests_a_change(self, test: str) -> bool:
        tested = Dependencies(self.wanted).reached(test, through=self.wanted) - self._tests
        return count_of(self.wanted[test]) > 0 and any(member.name in tested for member in self.changed)

    def _add(self, name: str, service: Service | None, is_one_shot: bool) -> None:
        had_completed = service is not None and ran_to_completion(self._view, service)
        runs_once = is_one_shot or had_completed
        action = _action(self._view, self.wanted.get(name), service, is_one_shot, name in self._goal.specs)
        if self._request.options.is_restart and name in self._goal.specs:
            action = Action.RUN
        was_stopped = name in self._stopped
        replaced = replaced_volumes(self._view, service) if service is not None and name in self._goal.specs else ()
        if (was_stopped or replaced) and action == Action.KEEP:
            action = Action.RUN
        if runs_once and self._request.is_rollback and not self._request.run_jobs:
            action = _WITHOUT_RUN.get(action, action)
        smoke_test = ""
        if name in self._tests:
            action, smoke_test = action_of_test(self._request, action, self._tests_a_change(name))
        earlier = self._earlier_spec(name, service, action, runs_once)
        if action in _UNCHANGED and service is not None:
            self.wanted[name] = with_credentials(service.spec, current=self.wanted.get(name), view=self._view)
        elif action == Action.SKIP:
            del self.wanted[name]
        if action == Action.KEEP and not is_same_spec(earlier, self.wanted.get(name)):
            # An unfinished release has made this change. This release must watch it, and may have to revert it.
            action = Action.REMOVE if service is None else Action.RUN
        replicas = count_of(service.spec) if service else None
        member = ReleasedService(name, action, is_one_shot, had_completed, replicas=replicas, was_stopped=was_stopped)
        member = replace(member, smoke_test=smoke_test)
        if action not in _UNCHANGED:
            self.changed.append(replace(member, after=self._after.get(name, ()), replaced_volumes=replaced))
            if earlier is not None:
                self.earlier[name] = earlier
        elif name in self.wanted or action == Action.SKIP:
            self.kept.append(member)

    def _earlier_spec(self, name: str, service: Service | None, action: Action, runs_once: bool) -> ServiceSpec | None:
        """Return what a revert gives the service; None if it removes the service."""
        if action == Action.REMOVE and service is not None and awaits_first_start(service):
            return None  # it has never started, and on its return it would not wait for its migration
        current = service.spec if service else None
        return current if runs_once else self._inherited.get(name, current)


@contextmanager
def about_service(name: str) -> Iterator[None]:
    """Turn a refusal into ServiceRefused, which names the service."""
    try:
        yield
    except ServiceRefused:
        raise
    except (InvalidArgument, NotFound, AlreadyExists, FailedPrecondition) as error:
        raise ServiceRefused(name, error.message) from None


def with_credentials(
    spec: ServiceSpec, credentials: str = "", current: ServiceSpec | None = None, view: View | None = None
) -> ServiceSpec:
    """Return `spec` with the given credentials, else those of `current` if `keeps_credentials`, else its own."""
    if current is not None and keeps_credentials(view, spec, current):
        credentials = credentials or login_of(current)
    return with_login(spec, credentials or login_of(spec))


def _action(view: View, spec: ServiceSpec | None, service: Service | None, is_one_shot: bool, is_named: bool) -> Action:
    if spec is None:
        return Action.KEEP if service is None else Action.REMOVE
    if service is None:
        return Action.CREATE
    if not is_same_spec(spec, service.spec):
        return Action.UPDATE
    if is_one_shot:
        is_due = spec.mode.is_job or not has_completed(view, service)
    else:
        is_due = state_of(service) in HALTED or has_unfinished_revert(service) or bool(left_off(view, service))
    lacks_schedule = service.cron is None and bool(settings_of(spec).cron)  # an earlier version has stored it
    return Action.RUN if is_named and (is_due or service.halted or lacks_schedule) else Action.KEEP


def _found_stopped(view: View, request: ReleaseRequest, goal: _Goal, services: Mapping[str, Service]) -> set[str]:
    """Return the stopped services that a deployment starts or removes, also for one that it supersedes."""
    if not request.services:
        return set()
    needed = with_dependencies(view, [Service(spec=spec) for spec in goal.specs.values()])
    names = {name for name in (*needed, *goal.removed) if name in services and is_stopped(view, services[name])}
    if active := active_release(view, request.stack):
        names |= {item.name for item in active.services if item.was_stopped and item.name in needed}
    return names


def _one_shots(specs: Collection[ServiceSpec]) -> set[str]:
    """Return the names of the jobs without a schedule, the smoke tests, and the services that others await to end."""
    awaited = {
        item.service
        for spec in specs
        for item in spec.depends_on
        if item.condition is DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY
    }
    return {
        spec.name
        for spec in specs
        if spec.mode.is_job or spec.name in awaited or settings_of(spec).smoke_test
        if not (settings_of(spec).cron or settings_of(spec).sidecar)
    }


def _present_one_shots(services: Mapping[str, Service]) -> set[str]:
    marked = {name for name, service in services.items() if service.release and service.release.is_one_shot}
    return marked | _one_shots([service.spec for service in services.values()])


def _counts_as_good(release: Release) -> bool:
    """Return whether the release has succeeded. One without a revert or a timeout counts as good until it fails."""
    is_unwatched = release.options.revert == Revert.NEVER and not release.options.timeout
    return release.state == State.SUCCEEDED or (release.state in ACTIVE and is_unwatched)


def _inherited(view: View, last: Release, services: Mapping[str, Service]) -> dict[str, ServiceSpec | None]:
    """Return the earlier specs of a release that has not reached a good state, except for what users have changed.

    Under `safe`, a version that has stayed because of its data is the one to which later reverts return.
    """
    if _counts_as_good(last) or last.state == State.REVERTED:
        return {}
    staying = (*FOR_DATA, Spared.NEEDED) if last.watch is not None else ()
    earlier = unpacked(last.specs).earlier
    return {
        member.name: with_newest_external(view, earlier[member.name]) if member.name in earlier else None
        for member in changed_services(last)
        if member.spared not in staying
        if (services[member.name].release is not None if member.name in services else member.action == Action.REMOVE)
    }


def _goal(view: View, request: ReleaseRequest, services: Mapping[str, Service]) -> _Goal:
    if request.options.is_restart:
        return _Goal(restarted_specs(view, request, services, _present_one_shots(services)), removed=())
    if request.restarted:
        raise InvalidArgument("only a restart can name services to restart")
    if request.is_rollback:
        return _goal_of_rollback(view, request, services)
    return _goal_of_deployment(view, request, services)


def _goal_of_deployment(view: View, request: ReleaseRequest, services: Mapping[str, Service]) -> _Goal:
    leaving = set(services) if request.prune else services.keys() & set(request.removed)
    staying = [service.spec for name, service in services.items() if name not in leaving]
    specs: dict[str, ServiceSpec] = {}
    for spec in with_default_orders(request.services, staying):
        with about_service(spec.name):
            if spec.name in specs:
                raise InvalidArgument("the request has this service twice")
            if spec.labels.get(STACK) != request.stack:
                raise InvalidArgument(f"a service of this stack needs the label {STACK}={request.stack}")
            specs[spec.name] = _as_stored(view, spec, services.get(spec.name))
    return _Goal(specs, leaving - specs.keys())


def _as_stored(view: View, spec: ServiceSpec, service: Service | None) -> ServiceSpec:
    """Return `spec` with ids, digests and the values that an update keeps."""
    own, current = spec.task.container, service.spec if service else None
    secrets, configs = (_with_id(view, item) for item in own.secrets), (_with_id(view, item) for item in own.configs)
    container = replace(own, secrets=tuple(secrets), configs=tuple(configs))
    spec = replace(spec, task=replace(spec.task, container=container))
    validate_service_spec(spec)
    check_backup_targets(view, spec, service)
    check_complete_backups(view, spec, None)  # the files must say it, also if the service is deployed so
    spec = with_kept_replicas(with_route_ports(with_network_ids(view, with_pinned_image(view, spec)), current), current)
    if current is not None and spec.mode is current.mode and settings_of(spec).sidecar:
        # Clients see the numbers of the main service.
        numbers = {key: getattr(current, key) for key in ("replicas", "total_completions", "max_concurrent")}
        spec = replace(spec, **numbers)
    return with_credentials(spec, own.registry_auth, current, view)


def _with_id[R: (SecretReference, ConfigReference)](view: View, reference: R) -> R:
    kind, name = key_of(reference)[0], name_of(reference)
    if (found := view.named(kind, name)) is None:
        raise InvalidArgument(f"{noun_of(kind)} not found: {name}")
    return referring_to(reference, found.id)


def _goal_of_rollback(view: View, request: ReleaseRequest, services: Mapping[str, Service]) -> _Goal:
    if not services:
        raise NotFound(f"nothing found in stack: {request.stack}. If it was removed, deploy it again")
    if request.rollback_to:
        goal = _goal_of_release(view, request.stack, request.rollback_to, services)
    else:
        goal = _goal_before_last_change(view, request.stack, services)
    changes = {}
    for name, spec in goal.specs.items():
        current = services[name].spec if name in services else None
        renewed = with_newest_external(view, spec)
        changes[name] = with_credentials(renewed, request.credentials.get(name, ""), current, view), current
    if not goal.removed:
        check_not_only_opening(changes.values())
    return goal._replace(specs={name: with_closed_ports(*change) for name, change in changes.items()})


def _goal_of_release(view: View, stack: str, number: int, services: Mapping[str, Service]) -> _Goal:
    releases = releases_of(view, stack)
    target = next((item for item in releases if item.number == number), None)
    if target is None:
        raise NotFound(f"stack {stack} has no release {number}: see `pyswarm stack releases {stack}`")
    kept = restorable(view, releases)
    if target not in kept:
        reason = "it is no longer kept" if target.state == State.SUCCEEDED else "it has not succeeded"
        if target.options.is_restart:
            reason = "it is only a restart"
        others = f"choose {', '.join(str(item.number) for item in kept)}"
        advice = others if kept else "to keep future releases, run `pyswarm update --release-history 5`"
        raise FailedPrecondition(f"release {number} of {stack} cannot be restored, because {reason}: {advice}")
    specs = unpacked(target.specs).wanted
    return _Goal(specs, services.keys() - specs.keys(), number)


def _goal_before_last_change(view: View, stack: str, services: Mapping[str, Service]) -> _Goal:
    last = last_change(releases_of(view, stack)) or Release()
    is_retry = last.is_rollback and not _counts_as_good(last)
    source = unpacked(last.specs).wanted if is_retry else unpacked(last.specs).earlier
    names = [member.name for member in changed_services(last)]
    specs = {name: source[name] for name in names if name in source}
    removed = {name for name in names if name not in source}
    if is_first(last) or not (specs or services.keys() - removed):
        raise FailedPrecondition(
            f"no earlier state of {stack} is stored: the stack has not changed since `pyswarm stack deploy` created it"
        )
    if is_retry:
        return _Goal(specs, removed, last.rollback_to, last.undoes)
    return _Goal(specs, removed, undoes=last.number)


def pins_of(specs: Collection[ServiceSpec]) -> tuple[str, ...]:
    """Return the images, and the ids of the secrets and configs, that the specs need."""
    files = (key_of(item)[1] for spec in specs for item in references_of(spec.task.container))
    return tuple(sorted({*files, *(image for spec in specs for image in images_of(spec.task))}))
