"""Findings about tasks that stay on a node for the moment, although it is down, drained or unsuitable."""

from collections.abc import Iterator, Sequence

from core.model import Availability, Node, Service, ServiceMode, Silence, Task
from manager.diagnosis.placement import is_waiting
from manager.queries.bindings import stays_with_data
from manager.queries.finding import Code, Finding, Severity, whole_seconds
from manager.queries.last_servers import may_extend_grace
from manager.queries.nodes import end_of_silence, hostname_of
from manager.queries.tasks import holds_slot, label_of, neighbours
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
    label = label_of(view, task)
    if task.is_leaving:
        return Finding(Code.NODE, Severity.NOTE, f"task {label} {_while_leaving(view, task, node)}")
    if node.status.silence and may_still_run(view, task):
        message = f"task {label} may still run, although its node is down"
        return Finding(Code.NODE, Severity.WARNING, message, _what_follows(view, task, node, now))
    if node.spec.availability is Availability.DRAIN and runs_to_its_end(view, task):
        return Finding(Code.NODE, Severity.NOTE, f"the drain waits for the end of task {label}")
    return None


def _what_follows(view: View, task: Task, node: Node, now: int) -> str:
    if stays_with_data(view, task):
        return "it keeps its clients, and stays with its data"
    wait = time_left(view, node, silence_endured_by(view, task), now)
    if runs_to_its_end(view, task):
        return f"it waits for the node {wait}; after that, its result counts as unknown"
    return f"it waits for the node {wait}, so that it does not run twice"


def time_left(view: View, node: Node, silence: Silence, now: int) -> str:
    """Return for how long tasks wait for a node that is down, such as `for another 12s`."""
    if node.status.relay_responds and may_extend_grace(view, node):
        return f"as long as only the daemon of {hostname_of(node)} is silent"
    return f"for another {whole_seconds(max(0, end_of_silence(view, node, silence) - now))}"


def _while_leaving(view: View, task: Task, node: Node) -> str:
    if task.is_bypassed:
        return "gets no clients while its node is down"
    if node.status.down_since:
        return "keeps its clients until a replacement runs, although its node is down"
    if any(holds_slot(other) and is_waiting(other) and other.status.err for other in neighbours(view, task)):
        return "must leave its node, and is stopped in a few seconds unless another node can take it"
    return "runs beside its replacement until one of them has proved itself"
