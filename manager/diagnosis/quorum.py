"""Findings and risks of services with a quorum."""

from collections.abc import Iterator, Sequence

from core.model import Service, Task, TaskState, Volume
from manager.finding import Code, Finding, Severity
from manager.rules import members
from manager.rules.bindings import absent_volume
from manager.rules.conditions import serving_tasks
from manager.rules.tasks import label_of, replicas_of
from manager.state.store import View
from manager.storage.volumes import advice


def is_missing(view: View, service: Service, task: Task, now: int) -> bool:
    """Return whether a live task is a member that is unhealthy, or whose node is away."""
    if not members.quorum_of(service):
        return False
    # A member is never stopped for its health check, so a long start must be reported.
    is_late = task.status.state is TaskState.STARTING and now - task.meta.updated_at >= members.RECOVERY_TIME
    return members.fails_health_check(task) or is_late or absent_volume(view, service, task.slot) is not None


def of_members(view: View, service: Service, missing: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each missing member, which is an error only below the quorum. Without any, yield a note."""
    quorum = members.quorum_of(service)
    if not quorum or not replicas_of(service):
        return
    healthy = len(serving_tasks(view, service))
    count = f"healthy members: {healthy} of {replicas_of(service)}, and the quorum is {quorum}"
    if not missing:
        yield Finding(Code.MEMBERS, Severity.NOTE, count)
    severity = Severity.WARNING if healthy >= quorum else Severity.ERROR
    for task in sorted(missing, key=lambda task: task.slot):
        if volume := absent_volume(view, service, task.slot):
            remedy = advice.on_obstacle(view, volume, advice.obstacle_of(view, volume))
            yield Finding(Code.MEMBERS, severity, f"{service.spec.name}.{task.slot} is missing; {count}", remedy)
        else:
            message = f"{label_of(view, task)} is not healthy, but keeps running; {count}"
            command = f"pyswarm service logs {task.id}"
            yield Finding(Code.MEMBERS, severity, message, "read its output", task, command=command)


def cost_of_loss(view: View, service: Service) -> Finding:
    """Return what happens to the service. `view` has the state after the loss of a member's node."""
    name = service.spec.name
    quorum = members.quorum_of(service)
    if len(serving_tasks(view, service)) >= quorum:
        return Finding(Code.FEWER_TASKS, Severity.NOTE, f"the quorum of {quorum} holds", services=(name,))
    message = f"the quorum of {quorum} is lost"
    remedy = "repair the members that are missing now"
    return Finding(Code.OUTAGE, Severity.WARNING, message, remedy, command="pyswarm explain", services=(name,))


def all_volumes(view: View, service: Service) -> list[Volume]:
    slots = range(1, replicas_of(service) + 1)
    return [volume for slot in slots for volume in members.volumes_of(view, service, slot)]
