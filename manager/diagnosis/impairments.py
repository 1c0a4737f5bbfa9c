"""Findings about lost large packets, and about the tasks on impaired nodes."""

from collections.abc import Iterator, Sequence

from core.model import NodeState, Task
from core.model.status import MTU_REMEDY, ReportCode
from manager.queries.finding import CLUSTER, Code, Finding, Severity
from manager.queries.impairments import hang_of, impairment_text
from manager.queries.nodes import hostname_of
from manager.queries.tasks import label_of
from manager.state.store import View


def of_large_packets(view: View) -> Iterator[Finding]:
    """Yield at most one finding, although both ends report each bad link. It quotes the node that has most of them."""
    nodes = sorted((node for node in view.nodes() if node.status.state is not NodeState.DOWN), key=hostname_of)
    reports = (report for node in nodes if node.description for report in node.description.reports)
    losses = [report for report in reports if report.code == ReportCode.LARGE_PACKETS]
    if not losses:
        return
    if len(losses) == len(nodes) and not any(report.ids for report in losses):
        message = "large packets are lost between all nodes, so large requests and responses hang"
        yield Finding(Code.MTU, Severity.ERROR, message, MTU_REMEDY, subject=CLUSTER)
        return
    worst = max(losses, key=lambda report: len(report.ids) or len(nodes))
    yield Finding(Code.MTU, Severity.ERROR, worst.message, subject=CLUSTER)


def on_impaired_nodes(view: View, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield at most one finding about a service's live tasks. It is a warning if the service needs a hung node."""
    nodes = filter(None, map(view.node, {task.node_id for task in live}))
    impaired = {node.id: node for node in nodes if impairment_text(node) and node.status.state is not NodeState.DOWN}
    tasks = (task for task in live if task.node_id in impaired)
    task = min(tasks, key=lambda task: (task.is_bypassed, task.slot), default=None)
    if task is None:
        return
    node = impaired[task.node_id]
    message = f"task {label_of(view, task)}: its node {impairment_text(node)}"
    if task.is_bypassed:
        yield Finding(Code.IMPAIRED, Severity.NOTE, f"{message}, so other replicas get its clients")
    elif hang := hang_of(node):
        yield Finding(Code.IMPAIRED, Severity.WARNING, message, hang.message)
    else:
        yield Finding(Code.IMPAIRED, Severity.NOTE, message, "for the remedy", command="pyswarm status")
