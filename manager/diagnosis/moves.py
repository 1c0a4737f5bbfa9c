"""Findings about tasks whose stop waits. The gate says what it waits for."""

from collections.abc import Iterator, Sequence

from core.model import Availability, Node, Role, Service, ServiceMode, Silence, Task
from core.settings.routes import is_router
from core.settings.stops import StopReason, stop_text
from manager.diagnosis.placement import is_on_down_node, is_waiting
from manager.finding import Code, Finding, Remedy, Severity, whole_seconds
from manager.orchestrator.moves import reason_to_replace
from manager.rules.bindings import stays_with_data
from manager.rules.conditions import serves
from manager.rules.last_servers import has_extended_grace
from manager.rules.nodes import end_of_silence, hostname_of, reports_engine_error
from manager.rules.tasks import holds_slot, host_of, is_dirty, is_unplaceable, label_of, neighbours, service_for
from manager.rules.waits import may_still_run, runs_to_its_end, silence_endured_by
from manager.state.store import View
from manager.stops.gate import reason_to_leave, why_must_stay
from manager.stops.guards import Awaited, stops_without_successor


def moves(view: View, service: Service, live: Sequence[Task], now: int) -> Iterator[Finding]:
    """Yield at most one finding of each severity. `live` are live tasks of the service."""
    replaced = {task.replaces for task in view.tasks_of_service(service.id) if task.replaces and holds_slot(task)}
    found: dict[Severity, Finding] = {}
    for task in live:
        node = view.node(task.node_id)
        if node is None or task.main is not None or is_waiting(task):
            continue
        finding = None
        if is_on_down_node(view, task) or node.status.down_since:
            finding = _on_down_node(view, service, task, node, now)
        elif task.is_leaving or task.id in replaced:
            finding = _on_wait(view, service, task, reason_to_replace(view, service, task), now)
        elif node.spec.availability is not Availability.PAUSE and (reason := reason_to_leave(view, task)):
            finding = _on_wait(view, service, task, reason, now)
        if finding is not None:
            found.setdefault(finding.severity, finding)
    yield from found.values()


def stuck_successors(view: View, service: Service, task: Task) -> list[Task]:
    """Return the successors that no node can take, if the task therefore stays on its unsuitable node without limit."""
    if not (task.is_leaving and serves(view, task)) or is_dirty(view, task, service_for(service, task)):
        return []
    reason = reason_to_leave(view, task)
    if reason is not StopReason.CONSTRAINT or stops_without_successor(view, service, reason):
        return []
    return [other for other in neighbours(view, task) if holds_slot(other) and is_unplaceable(other)]


def _on_wait(view: View, service: Service, task: Task, reason: StopReason, now: int) -> Finding | None:
    label = label_of(view, task)
    if reason is StopReason.REPLACED and task.is_leaving:
        message = f"task {label} runs beside its replacement until one of them has proved itself"
        return Finding(Code.NODE, Severity.NOTE, message)
    wait = why_must_stay(view, task, reason, now)
    if wait is None:
        return None
    if reason in (StopReason.UPDATE, StopReason.REPLACED):
        return Finding(Code.UPDATE, Severity.NOTE, f"task {label} is not replaced yet: {wait.text}")
    if reason is StopReason.DRAIN and wait.awaited is Awaited.JOB:
        return Finding(Code.NODE, Severity.NOTE, f"the drain waits for the end of task {label}")
    message = f"task {label} keeps running, although {stop_text(reason)}: {wait.text}"
    if stuck_successors(view, service, task):
        remedy = f"undo the change of {host_of(view, task)}, change the constraints, or let another node take the task"
        return Finding(Code.NODE, Severity.WARNING, message, remedy)
    if wait.check_at is not None:
        message += f"; it waits for another {whole_seconds(wait.check_at - now)}"
    return Finding(Code.NODE, Severity.NOTE, message)


def _on_down_node(view: View, service: Service, task: Task, node: Node, now: int) -> Finding | None:
    label = label_of(view, task)
    if task.is_leaving:
        clients = "keeps its clients until a replacement runs, although"
        if task.is_bypassed:
            clients = "gets no clients while"
        return Finding(Code.NODE, Severity.NOTE, f"task {label} {clients} its node is down")
    if service.spec.mode is not ServiceMode.GLOBAL and node.status.silence and may_still_run(view, task):
        message = f"task {label} may still run, although its node is down"
        words, command = _advice_on_wait(view, task, node, now)
        return Finding(Code.NODE, Severity.WARNING, message, words, command=command)
    return None


def _advice_on_wait(view: View, task: Task, node: Node, now: int) -> Remedy:
    """Return what follows, and how to end a wait of minutes. A drain does not end it."""
    if stays_with_data(view, task):
        return Remedy("it keeps its clients, and stays with its data")
    silence = silence_endured_by(view, task)
    words = f"it waits for the node {time_left(view, node, silence, now)}{_what_follows(view, task)}"
    if silence is not Silence.LONG:
        return Remedy(words)
    first = "" if node.role is Role.WORKER else "demote it, and then "
    words += f". If {hostname_of(node)} is gone for good, {first}end the wait"
    return Remedy(words, f"pyswarm node rm {node.id}")


def _what_follows(view: View, task: Task) -> str:
    if is_router(task):
        return ", because a new router could not reach the tasks that may still run there"
    if runs_to_its_end(view, task):
        return "; after that, its result counts as unknown"
    return ", so that it does not run twice"


def time_left(view: View, node: Node, silence: Silence, now: int) -> str:
    """Return for how long tasks wait for a node that is down, such as `for another 12s`."""
    if has_extended_grace(view, node):
        part = "engine" if reports_engine_error(node) else "daemon"
        return f"as long as only the {part} of {hostname_of(node)} is silent"
    return f"for another {whole_seconds(max(0, end_of_silence(view, node, silence) - now))}"
