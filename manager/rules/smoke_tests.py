"""Says which tasks wait for the smoke tests of their release, and who reaches them meanwhile.

An untested task counts as starting, so no route, port or name leads to it, and no old task stops for it. There is one
exception: the tasks that a release has started reach each other. See manager.releases.smoke_tests.
"""

from dataclasses import replace

from core.model import Release, ReleasedService, Service, Task
from core.settings.releases import PENDING_TESTS, Action, State
from manager.rules.clients import is_reachable, is_switched
from manager.rules.conditions import serves
from manager.rules.release_contents import index_of
from manager.rules.releases import has_mark, member_of, safe_release_of, unpacked
from manager.rules.sidecars import main_of, main_task_of, members_of
from manager.rules.tasks import is_live, replaces_tasks
from manager.state.store import View


def pending_tests(release: Release) -> list[ReleasedService]:
    return [member for member in index_of(release).tests if member.smoke_test in PENDING_TESTS]


def gets_new_tasks(member: ReleasedService) -> bool:
    """Return whether the release starts another version of the service. Added replicas are none."""
    is_replaced = member.plan is not None and bool(member.plan.method)
    return is_replaced or member.awaits_tests or member.is_one_shot or member.action == Action.CREATE


def with_test_marks(view: View, task: Task) -> Task:
    """Return a new task with its `release_id` and `is_untested`."""
    service = view.service(main_task_of(view, task).service_id)
    release = safe_release_of(view, service) if service else None
    if service is None or release is None or release.state not in (State.WAITING, State.RUNNING):
        return task
    member = member_of(release, service)
    if member is None or not index_of(release).tests or not gets_new_tasks(member):
        return task
    if service.trial is not None and not task.is_on_trial:  # it replaces an old task
        return task
    if any(has_mark(release, item) for item in members_of(view, service)):
        task = replace(task, release_id=release.id)
    elif not _is_inherited(release, task):
        return task
    return replace(task, is_untested=member.awaits_tests and task.main is None and bool(pending_tests(release)))


def _is_inherited(release: Release, task: Task) -> bool:
    """Return whether the task has its spec from a release that this one has superseded."""
    earlier = unpacked(release.specs).earlier.get(task.service_name)
    return earlier is None or replaces_tasks(earlier.task, task.spec)


def untested_tasks(view: View, service: Service) -> list[Task]:
    """Return the live tasks of the service, or of its main service, that wait for smoke tests."""
    main = main_of(view, service) or service
    return [task for task in view.tasks_of_service(main.id) if task.is_untested and is_live(task)]


def as_tested(task: Task) -> Task:
    return replace(task, is_untested=False, withheld_until=0)


def is_testable(view: View, task: Task) -> bool:
    """Return whether the task would serve if it had been tested."""
    return serves(view, as_tested(task))


def serves_own_release(view: View, task: Task) -> bool:
    """Return whether the task gets the connections of its release's tasks, although it has no other clients yet."""
    service = view.service(task.service_id) if task.release_id else None
    if service is None or not (task.is_untested or (task.is_on_trial and not is_switched(service))):
        return False
    return is_reachable(view, as_tested(task))
