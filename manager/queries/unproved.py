"""Says which tasks a node gives up first when it runs out of memory: the new ones of a release that has not passed."""

from core.model import MountType, ReleasedService, Task
from core.settings.releases import Action, Method, State
from manager.queries.releases import has_mark, is_past_watch, member_of, safe_release_of
from manager.state.store import View


def awaits_proof(view: View, task: Task) -> bool:
    """Return whether the task has its spec from a running release of the policy `safe` that may still fail.

    Jobs, migrations and the only writer of existing data are exempt, because a revert does not undo their kill.
    """
    service = view.service(task.service_id)
    release = safe_release_of(view, service) if service else None
    if service is None or release is None or release.state != State.RUNNING or is_past_watch(release):
        return False
    if not has_mark(release, service) or service.spec.mode.is_job or task.spec != service.spec.task:
        return False
    member = member_of(release, service)
    return member is not None and not member.is_one_shot and not _keeps_data(member, task)


def _keeps_data(member: ReleasedService, task: Task) -> bool:
    if member.action == Action.CREATE or member.plan is None or member.plan.method not in ("", Method.STOP_FIRST):
        return False
    mounts = task.spec.container.mounts
    return member.plan.is_stateful or any(not item.read_only and item.type is not MountType.TMPFS for item in mounts)
