"""Findings about tasks that were killed because they had not stopped within their grace period."""

from collections.abc import Iterator

from core.clock import SECOND
from core.model import ContainerSpec, Service, Task, TaskState
from core.settings import kills
from core.settings.defaults import grace_period
from core.units import format_duration
from manager.diagnosis.remedies import failed_at
from manager.queries.finding import Code, Finding, Severity
from manager.queries.tasks import label_of, newest
from manager.state.store import View

RECENT = 900 * SECOND
"""How long (ns) a kill is a finding of its service."""
_AS_PID_1 = (
    "As PID 1, a program without a handler ignores the signal, and a shell does not pass it on: set `init: true`, and "
    "write the command as a list or begin it with `exec`"
)


def of_kills(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield one finding for the slots whose last stopped task was killed recently."""
    killed = []
    for tasks in view.slots(service.id).values():
        last = newest(filter(_was_stopped, tasks))
        if last is not None and last.status.killed_after and now - failed_at(last) < RECENT:
            killed.append(last)
    if not killed:
        return
    task = max(killed, key=failed_at)
    message = _message(view, task)
    if len(killed) > 1:
        message = f"{len(killed)} tasks did not stop in time; {message}"
    yield Finding(Code.KILLED, Severity.WARNING, message, _remedy(task, service.spec.task.container))


def of_killed_task(view: View, task: Task) -> Finding:
    return Finding(Code.KILLED, Severity.WARNING, _message(view, task), _remedy(task, task.spec.container))


def _was_stopped(task: Task) -> bool:
    return task.status.state is TaskState.SHUTDOWN and task.status.container is not None


def _message(view: View, task: Task) -> str:
    period = format_duration(task.status.killed_after)
    return f"{label_of(view, task)} was killed after {period}, so its open requests or jobs may be lost"


def _remedy(task: Task, present: ContainerSpec) -> str:
    """`present` is the spec of the service's next tasks."""
    own = task.spec.container
    if grace_period(present) > grace_period(own) or (present.init and not own.init):
        return "it had the earlier settings; the new `stop_grace_period` or `init` applies from the next stop on"
    if present.init:
        return kills.advice(present)
    return f"{kills.advice(present)}. {_AS_PID_1}"
