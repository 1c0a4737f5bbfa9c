"""Findings about tasks that have a node."""

from collections.abc import Iterable, Iterator, Sequence

from core.clock import SECOND
from core.model import Readiness, ReadyState, Silence, Task, TaskState
from core.settings import ready
from core.settings.stops import StopReason
from core.words import pluralize
from manager.diagnosis.containers import ON_ALL_ADDRESSES
from manager.diagnosis.failures import next_try
from manager.diagnosis.kills import of_killed_task
from manager.diagnosis.moves import moves, time_left
from manager.diagnosis.placement import is_on_down_node, is_prepared_beside, is_waiting, main_reason
from manager.diagnosis.remedies import has_failed, reason_of, remedy
from manager.diagnosis.shares import CHECK_THE_SERVER, shares_of
from manager.diagnosis.versions import UPGRADE
from manager.finding import (
    Code,
    Finding,
    Severity,
    Subject,
    SubjectKind,
    about,
    severity_of_wait,
    whole_seconds,
)
from manager.rules.last_servers import last_servers, may_need
from manager.rules.nodes import is_silent
from manager.rules.outdated_nodes import needed_on_outdated_node
from manager.rules.tasks import is_live, label_of
from manager.state.store import View
from manager.storage.volumes import findings

_LASTING = 60 * SECOND
"""After this time (ns), a wrong address or the status 500 is not taken for a part of the program's start."""
_SLOW_MOUNT = 20 * SECOND
"""After this time (ns), a task that has not started may wait for a file server."""
_TO_BECOME_READY = {
    ReadyState.NOT_LISTENING: "if the program does not just start slowly, check the port's number and its output",
    ReadyState.WRONG_ADDRESS: ON_ALL_ADDRESSES,
    ReadyState.NO_RESPONSE: "if the program does not just load slowly, check that it speaks the route's protocol",
    ReadyState.SERVER_ERROR: "if the program does not just load slowly, let it respond to the route's path or `check`; "
    f"to start it unchecked, set the service's label {ready.LABEL}={ready.OFF}",
}


def of_task(view: View, task: Task, now: int) -> list[Finding]:
    """Return the findings about one task. Its explanation says why it has no node."""
    found, service = [], view.service(task.service_id)
    if has_failed(task):
        words, command = remedy(view, task)
        message = reason_of(task) + next_try(view, task, now)
        found = [Finding(Code.FAILURES, Severity.ERROR, message, words, task, command=command)]
    elif is_live(task) and service is not None:
        shown = main_reason(filter(is_waiting, [task]))
        found = [*assigned(view, [task], now), *findings.of_tasks(view, service, [task], now, shown)]
        found += moves(view, service, [task], now)
    elif readiness := _lack_of(task):
        message = f"{label_of(view, task)} was stopped before it was ready: {ready.reason(readiness)}"
        found = [Finding(Code.NOT_READY, Severity.WARNING, message, _TO_BECOME_READY[readiness.state], task)]
    elif task.status.killed_after:
        found = [of_killed_task(view, task)]
    return about(Subject(SubjectKind.TASK, task.name, task.id), found)


def of_closed_port(task: Task, message: str) -> Finding:
    """Return the finding about a running task whose closed port has failed a release. It shows the task's output."""
    readiness = task.status.readiness
    has_wrong_address = readiness is not None and readiness.state is ReadyState.WRONG_ADDRESS
    return Finding(Code.NOT_READY, Severity.ERROR, message, ON_ALL_ADDRESSES if has_wrong_address else "", task)


def last_stopped(tasks: Iterable[Task]) -> Task | None:
    """Return the task with a node that the managers have stopped last. One that ended by itself does not count."""
    stopped = (task for task in tasks if task.node_id and task.stop_reason not in ("", StopReason.ENDED))
    return max(stopped, key=lambda task: task.meta.updated_at, default=None)


def assigned(view: View, live: Sequence[Task], now: int) -> Iterator[Finding]:
    """Yield a finding about the tasks that are starting or unhealthy, and one about the running tasks.

    Each names the task that has had its state for the longest time.
    """
    tasks = [task for task in live if not is_waiting(task) and not is_on_down_node(view, task)]
    tasks.sort(key=lambda task: (task.meta.updated_at, task.slot))
    if starting := [task for task in tasks if task.status.state < TaskState.RUNNING]:
        yield _starting(view, starting, now)
    running = [task for task in tasks if task.status.state is TaskState.RUNNING]
    # An agent reports an error for a running task shortly before it stops the task as unhealthy.
    if unhealthy := next((task for task in running if task.status.err), None):
        message = f"{label_of(view, unhealthy)} is being stopped: {unhealthy.status.err}"
        yield Finding(Code.HEALTH, Severity.ERROR, message, task=unhealthy, is_undecided=True)
    elif running:
        count = f"{len(running)} {pluralize(len(running), 'task')} {'runs' if len(running) == 1 else 'run'}"
        newest_version = max(running, key=lambda task: task.spec_version)  # it may correct what the old one does wrong
        yield Finding(Code.RUNNING, Severity.NOTE, count, task=newest_version)


def _lack_of(task: Task) -> Readiness | None:
    """Return the check that has kept the task from the state RUNNING."""
    found = task.status.readiness
    return found if found and found.state is not ReadyState.READY and not task.status.started_at else None


def _starting(view: View, tasks: Sequence[Task], now: int) -> Finding:
    """Return one finding for tasks that do not run yet. It describes one that fails its check of readiness, if any."""
    task = next(filter(_lack_of, tasks), tasks[0])
    is_fetching = task.status.state is TaskState.PREPARING and task.status.fetched_at
    # Each report about an arriving image changes the task.
    age = now - (task.meta.created_at if is_fetching else task.meta.updated_at)
    if readiness := _lack_of(task):
        return _not_ready(view, task, readiness, age)
    state = task.status.state.name.lower()
    message = f"{label_of(view, task)} has been in the state {state} for {whole_seconds(age)}"
    if len(tasks) > 1:
        message = f"{len(tasks)} tasks do not run yet; {message}"
    if task.status.err:  # its node knows the reason
        return Finding(Code.STARTING, severity_of_wait(age), f"{message}: {task.status.err}")
    if is_prepared_beside(view, task):  # clients lose nothing, however long it takes
        return Finding(Code.STARTING, Severity.PROGRESS, f"{message}: the old task runs meanwhile")
    if task.status.state is TaskState.READY:
        return _prepared(view, task, message, age, now)
    if age >= _SLOW_MOUNT and not is_fetching and (shares := shares_of(task)):  # a mount that hangs gives no error
        message += f": it may wait for volume {', '.join(shares)}"
        return Finding(Code.STARTING, Severity.WARNING, message, CHECK_THE_SERVER, task)
    return Finding(Code.STARTING, severity_of_wait(age), message, task=task)


def _not_ready(view: View, task: Task, readiness: Readiness, age: int) -> Finding:
    is_mistake = readiness.state is ReadyState.WRONG_ADDRESS or readiness.http_status == 500
    severity = Severity.ERROR if is_mistake and age >= _LASTING else severity_of_wait(age)
    message = f"{label_of(view, task)} is not ready after {whole_seconds(age)}: {ready.reason(readiness)}"
    return Finding(Code.NOT_READY, severity, message, _TO_BECOME_READY[readiness.state], task)


def _prepared(view: View, task: Task, message: str, age: int, now: int) -> Finding:
    """Return the finding for a task that only has to start. It adds to `message` what the start waits for."""
    if task.desired_state is TaskState.READY:  # the leader has not asked for the start
        return Finding(Code.STARTING, Severity.PROGRESS, f"{message}: it waits for a restart delay or an old task")
    if server := needed_on_outdated_node(view, task):
        message += f": it may need {label_of(view, server)}, and waits for the upgrade of that node"
        return Finding(Code.VERSIONS, Severity.WARNING, message, "to upgrade all nodes", task, command=UPGRADE)
    if reason := _wait_for_silent_node(view, task, now):
        return Finding(Code.STARTING, Severity.WARNING, f"{message}: {reason}", task=task)
    if task.addresses:
        message += ": it waits until the nodes of its networks know its addresses"
    return Finding(Code.STARTING, severity_of_wait(age), message, task=task)


def _wait_for_silent_node(view: View, task: Task, now: int) -> str:
    """Return for which silent node the start of the task waits; empty if there is none."""
    silent = {node.id: node for node in view.nodes() if is_silent(node)}
    for server in last_servers(view, silent):
        if may_need(view, task, server):
            wait = time_left(view, silent[server.node_id], Silence.SHORT, now)
            return f"it waits {wait}, because {label_of(view, server)} could not answer it while that node is down"
    return ""
