"""The waits that a service's file allows. They do not count as time without progress."""

from core.model import Release, Service, Task, TaskState
from manager.rules.releases import unpacked
from manager.rules.tasks import is_wanted
from manager.rules.waits import may_still_run
from manager.state.store import PENDING, View


def end_of_allowed_waits(view: View, release: Release, service: Service, last_progress: int) -> int:
    """Return until when (ns) the service's tasks may stop and start, by `stop_grace_period` and `start_period`.

    Each period counts at most once after `last_progress`, so tasks that keep changing cannot prolong a release.
    """
    if release.watch is None:
        return last_progress
    specs = [found.get(service.spec.name, service.spec) for found in unpacked(release.specs)]
    grace_end = last_progress + max(spec.task.container.stop_grace_period or 0 for spec in specs)
    ends = [_end_of_wait(view, task, grace_end) for task in view.tasks_of_service(service.id)]
    return max([last_progress, *ends])


def _end_of_wait(view: View, task: Task, grace_end: int) -> int:
    changed_at = grace_end if task.meta.version == PENDING else min(task.meta.updated_at, grace_end)
    if not is_wanted(task):
        return grace_end if may_still_run(view, task) else changed_at
    if task.status.state is TaskState.READY:  # it waits for the stop of an old task
        return grace_end
    if task.status.state is TaskState.STARTING:
        check = task.spec.container.health_check
        return changed_at + (check.start_period if check else 0)
    return 0
