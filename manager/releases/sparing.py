"""Decides which services keep their new version when a release is reverted. Changes nothing.

An earlier version may be unable to read data that a newer one has converted. So a revert spares a new image that has
probably done so. If it has not spared one, and the earlier version then fails, the new version returns.
"""

from collections.abc import Mapping
from dataclasses import replace

from core.docker.images import is_cluster_image
from core.model import ReadyState, Release, ReleaseCause, ReleasedService, Service, Task, TaskState
from core.settings.releases import FOR_DATA, Action, Cause, Revert, Spared
from manager.releases.judge.release import needs_revert
from manager.releases.plan.changes import main_name
from manager.rules.bindings import exclusive_volumes
from manager.rules.clients import is_switching
from manager.rules.data import written_data
from manager.rules.releases import changed_services, is_first, services_of, unpacked
from manager.rules.tasks import is_live
from manager.state.store import View


def with_spared(view: View, release: Release) -> Release:
    """Return a release whose revert begins, with the services that this leaves alone."""
    services = services_of(view, release.stack)
    members = {}
    for member in changed_services(release):
        service = services.get(member.name)
        if needs_revert(release, member, service):
            spared = _why_spared(view, release, member, service)
            members[member.name] = replace(member, spared=spared, volumes=_exposed_volumes(view, release, service))
    return _with_needed(_with_converting_groups(view, _with_members(release, members), members))


def with_returned(view: View, release: Release, failure: ReleaseCause) -> Release | None:
    """Return the release with the service of `failure` spared, if its new version can repair this failed revert."""
    member = next((item for item in release.services if item.name == failure.service), None)
    if member is None or member.spared or not member.volumes or release.options.revert == Revert.ALWAYS:
        return None
    if _is_cause(release, member.name) or not _is_failure_of_program(view, failure):
        return None
    return _with_needed(_with_members(release, {member.name: replace(member, spared=Spared.RETURNED)}))


def stays_broken(release: Release, member: ReleasedService) -> bool:
    """Return whether the revert has left a version that has made the release fail."""
    if member.spared == Spared.RETURNED:
        return _is_suspect(release, member.name)
    if member.spared in (Spared.PAUSED, Spared.DATA, Spared.GROUP):
        return _is_cause(release, member.name)
    return member.spared == Spared.FIRST_RELEASE


def _why_spared(view: View, release: Release, member: ReleasedService, service: Service | None) -> str:
    """Return why the revert leaves a changed service alone; empty if it does not."""
    is_forced = release.options.revert == Revert.ALWAYS
    if is_first(release):
        return "" if is_forced and member.action == Action.CREATE else Spared.FIRST_RELEASE
    if member.is_one_shot or member.had_completed:
        return Spared.ONE_SHOT
    if is_forced or service is None or member.name not in unpacked(release.specs).earlier:
        return ""
    if member.name in release.options.keep_paused:
        return Spared.PAUSED
    live = filter(is_live, _started_with_new_image(view, release, service))
    if _data_at_risk(view, release, service) and any(_must_go_on(release, task) for task in live):
        return Spared.DATA
    return ""


def _must_go_on(release: Release, task: Task) -> bool:
    """Return whether a task with a new image may be converting its data, or may have done so and is not broken."""
    is_safe = release.watch is not None
    if is_safe and _is_converting(task):
        return True
    if is_cluster_image(task.spec.container.image):  # most builds convert nothing, and must match the other services
        return is_safe and task.status.has_written and not _is_suspect(release, task.service_name)
    return task.status.state >= TaskState.RUNNING or not _is_cause(release, task.service_name)


def _is_converting(task: Task) -> bool:
    readiness = task.status.readiness
    has_wrong_address = readiness is not None and readiness.state is ReadyState.WRONG_ADDRESS
    return task.status.state is TaskState.STARTING and task.status.is_converting and not has_wrong_address


def _started_with_new_image(view: View, release: Release, service: Service) -> list[Task]:
    image = service.spec.task.container.image
    earlier = unpacked(release.specs).earlier.get(service.spec.name)
    if earlier is None or earlier.task.container.image == image:
        return []
    tasks = [task for task in view.tasks_of_service(service.id) if task.spec.container.image == image]
    return [task for task in tasks if TaskState.STARTING <= task.status.state < TaskState.REJECTED]


def _exposed_volumes(view: View, release: Release, service: Service | None) -> tuple[str, ...]:
    if release.watch is None or service is None or not _started_with_new_image(view, release, service):
        return ()
    return tuple(_data_at_risk(view, release, service))


def _data_at_risk(view: View, release: Release, service: Service) -> list[str]:
    """Return the service's volumes for one writer, and after a write, the paths of its folders."""
    names = exclusive_volumes(view, service)
    has_written = any(task.status.has_written for task in _started_with_new_image(view, release, service))
    if release.watch is None or not has_written or is_switching(service):
        return names
    folders = (mount.name for mount in written_data(view, service) if not mount.is_volume)
    return [*names, *sorted(set(folders))]


def _is_failure_of_program(view: View, failure: ReleaseCause) -> bool:
    """Return whether a task has failed or hangs. Another version does not help if a node or room is missing."""
    if failure.code == Cause.NO_PROGRESS:
        task = view.task(failure.task_id)
        return task is not None and task.status.state is TaskState.STARTING
    return failure.code in (Cause.TASK_FAILED, Cause.NOT_READY)


def _is_cause(release: Release, name: str) -> bool:
    return release.cause is not None and release.cause.service == name


def _is_suspect(release: Release, name: str) -> bool:
    """Return whether the service may have made the release fail. Failed requests can come from any service."""
    has_failed_requests = release.cause is not None and release.cause.code in (Cause.ERRORS, Cause.SMOKE_TEST_FAILED)
    return _is_cause(release, name) or has_failed_requests


def _with_converting_groups(view: View, release: Release, reverted: Mapping[str, ReleasedService]) -> Release:
    """Also spare the services in the group of a task that is converting its data. A group restarts as a whole."""
    services = services_of(view, release.stack)
    converting = {
        main_name(services[name].spec)
        for name, member in reverted.items()
        if member.spared == Spared.DATA and release.watch is not None
        if any(map(_is_converting, _started_with_new_image(view, release, services[name])))
    }
    others = (member for name, member in reverted.items() if not member.spared and name in services)
    needed = [member for member in others if main_name(services[member.name].spec) in converting]
    return _with_members(release, {member.name: replace(member, spared=Spared.GROUP) for member in needed})


def _with_needed(release: Release) -> Release:
    """Also spare the added services on which a new version depends that stays because of its data."""
    if release.watch is None or any(member.action == Action.REMOVE for member in release.services):
        return release  # an added service may have the ports or volumes of a removed one, which returns
    wanted = unpacked(release.specs).wanted
    dependencies: set[str] = set()
    needed = {}
    for member in reversed(release.services):  # dependents come first
        is_added = member.action == Action.CREATE and not member.is_one_shot
        if is_added and member.name in dependencies and not _is_cause(release, member.name):
            needed[member.name] = replace(member, spared=Spared.NEEDED)
        if member.name in wanted and (member.spared in FOR_DATA or member.name in needed):
            dependencies.update(item.service for item in wanted[member.name].depends_on)
    return _with_members(release, needed)


def _with_members(release: Release, members: Mapping[str, ReleasedService]) -> Release:
    return replace(release, services=tuple(members.get(member.name, member) for member in release.services))
