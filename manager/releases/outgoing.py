"""Finds the tasks of a release's old version, which keep reaching each other until they stop."""

from dataclasses import replace

from core.model import Release, TaskState
from core.settings.updates import MAX_SWITCHED
from manager.releases.restarts import force_update_of
from manager.rules.releases import changed_services, services_of, unpacked
from manager.rules.tasks import replaces_tasks
from manager.state.store import View


def outgoing_tasks(view: View, release: Release) -> tuple[str, ...]:
    """Return the ids of the running tasks that the release replaces or removes, without those of large services."""
    wanted = unpacked(release.specs).wanted
    services = services_of(view, release.stack)
    found: list[str] = []
    for member in changed_services(release):
        service = services.get(member.name)
        if service is None or member.is_one_shot:
            continue
        tasks = [task for task in view.tasks_of_service(service.id) if task.status.state is TaskState.RUNNING]
        if member.name in wanted:
            spec = wanted[member.name]
            new_spec = replace(spec.task, force_update=force_update_of(release, spec, service))
            tasks = [task for task in tasks if replaces_tasks(task.spec, new_spec)]
        if len(tasks) <= MAX_SWITCHED:
            found += [task.id for task in tasks]
    return tuple(sorted(found))
