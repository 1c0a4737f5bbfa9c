"""Findings about lost packets, and about the tasks on impaired nodes."""

from collections.abc import Iterator, Sequence

from core.model import NodeReport, NodeState, Task
from core.model.status import MTU_REMEDY, ReportCode
from manager.finding import CLUSTER, Code, Finding, Severity
from manager.rules.impairments import hang_of, impairment_text
from manager.rules.nodes import hostname_of
from manager.rules.tasks import label_of
from manager.state.store import View


def of_lossy_links(view: View) -> Iterator[Finding]:
    """Yield at most one finding for each kind of loss, although both ends report each bad link."""
    nodes = sorted((node for node in view.nodes() if node.status.state is not NodeState.DOWN), key=hostname_of)
    reports = [report for node in nodes if node.description for report in node.description.reports]
    large = [report for report in reports if report.code == ReportCode.LARGE_PACKETS]
    if large and len(large) == len(nodes) and not any(report.ids for report in large):
        message = "large packets are lost between all nodes, so large requests and responses hang"
        yield Finding(Code.MTU, Severity.ERROR, message, MTU_REMEDY, subject=CLUSTER)
    elif large:
        yield Finding(Code.MTU, Severity.ERROR, _worst(large).message, subject=CLUSTER)
    if heavy := [report for report in reports if report.code == ReportCode.PACKET_LOSS]:
        yield Finding(Code.PACKET_LOSS, Severity.WARNING, _worst(heavy).message, subject=CLUSTER)


def _worst(reports: Sequence[NodeReport]) -> NodeReport:
    """Return the report of the node with the most bad links. One without ids concerns all its links."""
    return max(reports, key=lambda report: (not report.ids, len(report.ids)))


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
