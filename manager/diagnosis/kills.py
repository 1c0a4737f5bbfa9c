"""Findings about tasks that were killed: after their grace period, or because their node ran out of memory."""

from collections.abc import Iterable, Iterator

from core.clock import SECOND
from core.model import ContainerSpec, Service, Task, TaskState, TeamSpec
from core.settings import kills
from core.settings.defaults import grace_period
from core.settings.teams import limits_of
from core.units import format_duration, format_size
from manager.diagnosis.remedies import failed_at, lacked_host_memory, remedy
from manager.finding import Code, Finding, Severity
from manager.rules.tasks import host_of, label_of, newest, replaces_tasks
from manager.state.store import View

RECENT = 900 * SECOND
"""How long (ns) a kill is a finding of its service."""
_AS_PID_1 = (
    "As PID 1, a program without a handler ignores the signal, and a shell does not pass it on: set `init: true`, and "
    "write the command as a list or begin it with `exec`"
)
_CORRECTED = "it had the earlier settings; the new `stop_grace_period` or `init` applies from the next stop on"


def of_kills(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield one finding for the slots whose last stopped version was killed recently.

    It is only a note once the settings have been corrected.
    """
    killed = []
    for tasks in view.slots(service.id).values():
        last = _last_kill(tasks)
        if last is not None and now - failed_at(last) < RECENT:
            killed.append(last)
    if not killed:
        return
    task = max(killed, key=failed_at)
    message = _message(view, task)
    if len(killed) > 1:
        message = f"{len(killed)} tasks did not stop in time; {message}"
    present = service.spec.task.container
    if _is_corrected(task.spec.container, present):
        yield Finding(Code.KILLED, Severity.NOTE, message, _CORRECTED)
    else:
        yield Finding(Code.KILLED, Severity.WARNING, message, _remedy(task, present))


def of_memory_kills(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield a finding if a node has recently killed a task of the service for memory, until its limit changes."""
    limit = limits_of(TeamSpec(), service.spec.task).memory_bytes
    failed = (task for task in view.tasks_of_service(service.id) if task.status.state is TaskState.FAILED)
    killed = [task for task in failed if now - failed_at(task) < RECENT and lacked_host_memory(view, task)]
    killed = [task for task in killed if limits_of(TeamSpec(), task.spec).memory_bytes == limit]
    if (mark := service.release) and not mark.is_revert:  # a later release has replaced the version that did not fit
        killed = [task for task in killed if not task.is_unproved or failed_at(task) >= mark.at]
    if not killed:
        return
    task = max(killed, key=failed_at)
    action = f"killed its largest process, in {label_of(view, task)}"
    if task.status.evicted_memory:
        action = f"ended {label_of(view, task)}, which used {format_size(task.status.evicted_memory)}"
    elif task.is_unproved:
        action = f"killed the new task {label_of(view, task)}"
    message = f"{host_of(view, task)} ran out of memory, and {action}"
    words, command = remedy(view, task)
    yield Finding(Code.OUT_OF_MEMORY, Severity.WARNING, message, words, command=command)


def of_killed_task(view: View, task: Task) -> Finding:
    return Finding(Code.KILLED, Severity.WARNING, _message(view, task), _remedy(task, task.spec.container))


def _last_kill(tasks: Iterable[Task]) -> Task | None:
    """Return a killed task with the spec of the last stopped one. That one may have had no requests."""
    stopped = list(filter(_was_stopped, tasks))
    last = newest(stopped)
    if last is None:
        return None
    return newest(task for task in stopped if task.status.killed_after and not replaces_tasks(task.spec, last.spec))


def _was_stopped(task: Task) -> bool:
    return task.status.state is TaskState.SHUTDOWN and task.status.container is not None


def _message(view: View, task: Task) -> str:
    period = format_duration(task.status.killed_after)
    return f"{label_of(view, task)} was killed after {period}, so its open requests or jobs may be lost"


def _is_corrected(killed: ContainerSpec, present: ContainerSpec) -> bool:
    return grace_period(present) > grace_period(killed) or bool(present.init and not killed.init)


def _remedy(task: Task, present: ContainerSpec) -> str:
    """`present` is the spec of the service's next tasks."""
    container = task.status.container
    if present.init or kills.was_too_slow(task) or (container is not None and container.has_own_init):
        return kills.advice(task, present)
    return f"{kills.advice(task, present)}. {_AS_PID_1}"
