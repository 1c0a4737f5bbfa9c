"""Says which tasks a node gives up first when it runs out of memory: the new ones of an update that has not passed."""

from core.model import MountType, ReleasedService, Service, Task, UpdateState
from core.settings.releases import Action, Method, State
from core.settings.service import settings_of
from core.settings.unnamed_volumes import is_unnamed
from manager.rules.releases import has_mark, is_past_watch, member_of, safe_release_of
from manager.rules.update_order import starts_first
from manager.state.store import View


def awaits_proof(view: View, task: Task) -> bool:
    """Return whether the task has its spec from a release or an update under the policy `safe` that may still fail.

    Jobs, migrations and the only writer of existing data are exempt, because a revert does not undo their kill.
    """
    service = view.service(task.service_id)
    if service is None or service.spec.mode.is_job:
        return False
    release = safe_release_of(view, service)
    if release is None or service.release is None:
        return _is_updated_by_hand(view, service) and task.spec == service.spec.task
    if release.state != State.RUNNING or is_past_watch(release):
        return False
    if not has_mark(release, service) or task.spec != service.spec.task:
        return False
    member = member_of(release, service)
    return member is not None and not member.is_one_shot and not _keeps_data(member, task)


def _is_updated_by_hand(view: View, service: Service) -> bool:
    """Return whether `service update` starts tasks beside the old ones, with the order that `safe` has set."""
    status = service.update_status
    if status is None or status.state not in (UpdateState.UPDATING, UpdateState.PAUSED):
        return False
    return settings_of(service.spec).has_safe_defaults and starts_first(view, service)


def _keeps_data(member: ReleasedService, task: Task) -> bool:
    if member.action == Action.CREATE or member.plan is None or member.plan.method not in ("", Method.STOP_FIRST):
        return False
    mounts = task.spec.container.mounts
    writes = any(not item.read_only and item.type is not MountType.TMPFS for item in mounts)
    return member.plan.is_stateful or writes or any(is_unnamed(claim.name) for claim in task.volumes)
