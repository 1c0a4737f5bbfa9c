"""Decides which smoke tests a release runs, and which services get no clients before these have passed."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from core.errors import InvalidArgument
from core.model import Release, ReleasedService, ReleaseRequest, RestartCondition, ServiceMode, ServiceSpec
from core.settings.releases import Action, Revert, SmokeState
from core.settings.service import settings_of
from core.settings.smoke_tests import FAMILY
from core.units import format_duration
from manager.releases.plan.changes import main_name
from manager.releases.plan.order import Dependencies
from manager.releases.plan.outages import has_clients
from manager.routing.holds import planned_hold
from manager.routing.ports import ports_of
from manager.rules.releases import count_of, is_first, unpacked
from manager.rules.smoke_tests import gets_new_tasks, pending_tests, untested_tasks
from manager.state.store import View
from manager.transactions.services import port_holders

_HIDDEN = "because the test reaches it only through an unchanged service (name it in the test's depends_on)"


def check_smoke_test(spec: ServiceSpec, stack: Mapping[str, ServiceSpec]) -> None:
    """Raise InvalidArgument if the service cannot be a smoke test, or depends on one without being one."""
    FAMILY.read(spec.labels)
    settings = settings_of(spec)
    needed = [stack[item.service] for item in spec.depends_on if item.service in stack]
    if settings.smoke_test is None:
        for test in (other for other in needed if settings_of(other).smoke_test):
            raise InvalidArgument(f"the smoke test {test.name} runs after all other services: remove the dependency")
        return
    if not needed:
        raise InvalidArgument("a smoke test runs when a service in its `depends_on` changes: name those that it calls")
    if settings.routes or ports_of(spec):
        raise InvalidArgument("a smoke test serves no clients: remove its ports and routes")
    is_single = spec.mode is ServiceMode.REPLICATED and count_of(spec) == 1 and settings.autoscale is None
    is_restarted = spec.task.restart is None or spec.task.restart.condition is not RestartCondition.NONE
    if not is_single or is_restarted:
        raise InvalidArgument("a smoke test is one task that runs once: remove its mode, replicas or schedule")
    if settings.sidecar is not None:
        raise InvalidArgument("a smoke test cannot be a sidecar: let it call the other service by its name")


def action_of_test(request: ReleaseRequest, action: Action, tests_a_change: bool) -> tuple[Action, SmokeState]:
    """Return what the release does with a smoke test. `action` is what it would do with a migration."""
    if request.is_rollback or request.options.is_restart:
        return Action.KEEP if action in (Action.KEEP, Action.RUN) else Action.SKIP, SmokeState.NOT_NEEDED
    if action == Action.KEEP and not tests_a_change:
        return action, SmokeState.NOT_NEEDED
    if request.options.skips_tests:
        return Action.SKIP, SmokeState.SKIPPED
    return Action.RUN if action == Action.KEEP else action, SmokeState.DUE


def with_tested_services(view: View, release: Release) -> Release:
    """Return the planned release with the services whose clients wait for its tests, and why others do not."""
    tests = [member.name for member in pending_tests(release)]
    if not tests or is_first(release) or release.options.revert == Revert.NEVER:
        return release  # no earlier version would take the place of one that fails
    wanted = unpacked(release.specs).wanted
    dependencies = Dependencies(wanted)
    renewed = {member.name for member in release.services if _is_renewed(view, member)}
    tested = {name for test in tests for name in dependencies.reached(test, through=wanted)}
    hidden = tested.difference(*(dependencies.reached(test, through=renewed) for test in tests))
    needed_early = _needed_early(view, release)
    members = {member.name: member for member in release.services}
    for name in renewed:
        member = members[name]
        if main_name(wanted[name]) == name and not member.is_one_shot and _has_visitors(view, member, wanted[name]):
            members[name] = _with_wait(view, release, member, name in needed_early)
            if name in hidden and members[name].awaits_tests:
                members[name] = replace(member, untested=_HIDDEN)

    def is_awaited(name: str) -> bool:
        """Files often lack `depends_on`, so a test may need all but the workers."""
        main = members.get(main_name(wanted[name]), members[name])
        is_server = main.awaits_tests or bool(main.untested)
        return name in tested or is_server or main.is_one_shot or main.action == Action.CREATE

    for name in tests:
        members[name] = replace(members[name], awaits=tuple(filter(is_awaited, members[name].awaits)))
    return replace(release, services=tuple(members.values()))


def _is_renewed(view: View, member: ReleasedService) -> bool:
    """Return whether the service gets new tasks, or has untested ones from a superseded release."""
    if member.action in (Action.REMOVE, Action.SKIP):
        return False
    service = view.service_by_name(member.name)
    return gets_new_tasks(member) or (service is not None and bool(untested_tasks(view, service)))


def _has_visitors(view: View, member: ReleasedService, spec: ServiceSpec) -> bool:
    service = view.service_by_name(member.name)
    if service is None:  # no old task knows its name
        return bool(settings_of(spec).routes or ports_of(spec))
    return has_clients(spec, list(view.tasks_of_service(service.id)))


def _needed_early(view: View, release: Release) -> Collection[str]:
    """Return the services whose old tasks must make way for other services, and so cannot wait for the tests."""
    names = {name for member in release.services if member.plan for name in member.plan.follows}
    for spec in unpacked(release.specs).wanted.values():
        names.update(holder.spec.name for holder, _ in port_holders(view, spec))
    return names


def _with_wait(view: View, release: Release, member: ReleasedService, is_needed_early: bool) -> ReleasedService:
    spec = unpacked(release.specs).wanted[member.name]
    if is_needed_early:
        return replace(member, untested="because another service needs the room or port of its old tasks")
    if settings_of(spec).quorum:
        return replace(member, untested="because its quorum needs them")
    if member.name in release.options.keep_paused:
        return replace(member, untested="because its failure_action keeps a version that fails")
    service = view.service_by_name(member.name)
    is_down = member.plan is not None and (member.plan.has_outage or not member.plan.method)
    if service is None or not is_down:
        return replace(member, awaits_tests=True)
    if hold := planned_hold(view, spec).duration:
        why = f"if its restart and the test outlast the {format_duration(hold)} for which requests wait"
        return replace(member, awaits_tests=True, untested=why)
    return replace(member, untested="because it stops first, and no route lets its clients wait")
