"""Findings about tasks that stay on a node for the moment, although it is down, drained or unsuitable."""

from collections.abc import Iterator, Sequence

from core.clock import SECOND
from core.model import Availability, Node, Service, ServiceMode, Task
from core.units import format_duration
from manager.queries.bindings import stays_with_data
from manager.queries.finding import Code, Finding, Severity
from manager.queries.nodes import end_of_silence
from manager.queries.tasks import label_of
from manager.queries.waits import may_still_run, runs_to_its_end, silence_endured_by
from manager.state.store import View


def moves(view: View, service: Service, live: Sequence[Task], now: int) -> Iterator[Finding]:
    """Yield at most one finding of each severity. `live` are the service's live tasks."""
    if service.spec.mode is ServiceMode.GLOBAL:
        return
    found: dict[Severity, Finding] = {}
    for task in live:
        node = view.node(task.node_id)
        finding = _of_task(view, task, node, now) if node is not None and task.main is None else None
        if finding is not None:
            found.setdefault(finding.severity, finding)
    yield from found.values()


def _of_task(view: View, task: Task, node: Node, now: int) -> Finding | None:
    if task.is_leaving:
        return Finding(Code.NODE, Severity.NOTE, f"task {label_of(view, task)} {_while_leaving(task, node)}")
    if node.status.silence and may_still_run(view, task) and not stays_with_data(view, task):
        seconds = max(0, end_of_silence(view, node, silence_endured_by(view, task)) - now) // SECOND
        message = f"task {label_of(view, task)} may still run, although its node is down"
        advice = f"it is not replaced for another {format_duration(seconds * SECOND)}, so that it does not run twice"
        return Finding(Code.NODE, Severity.WARNING, message, advice)
    if node.spec.availability is Availability.DRAIN and runs_to_its_end(view, task):
        return Finding(Code.NODE, Severity.NOTE, f"the drain waits for the end of task {label_of(view, task)}")
    return None


def _while_leaving(task: Task, node: Node) -> str:
    if not node.status.down_since:
        return "runs beside its replacement until one of them has proved itself"
    if task.is_bypassed:
        return "gets no clients while its node is down"
    return "keeps its clients until a replacement runs, although its node is down"
