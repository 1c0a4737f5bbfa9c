"""Findings about volumes that are on file servers."""

from collections.abc import Iterator, Sequence

from core.model import Node, NodeState, Service, Task
from core.model.paths import NETWORK_FILESYSTEMS
from core.model.status import ReportCode
from manager.finding import Code, Finding, Severity
from manager.rules.mounts import mounted_by
from manager.rules.nodes import hostname_of
from manager.state.store import View

CHECK_THE_SERVER = "check that its file server runs, exports this folder, and lets the nodes connect"


def of_hung_shares(view: View, service: Service, live: Sequence[Task]) -> Iterator[Finding]:
    """Yield a finding for each volume of the live tasks whose server does not respond to their nodes."""
    hosts: dict[str, set[str]] = {}
    for task in live:
        node = view.node(task.node_id)
        if node is not None and (hung := _hung_shares(node)):
            for name in hung & {mounted.name for mounted in mounted_by(service, task.slot, task.spec)}:
                hosts.setdefault(name, set()).add(hostname_of(node))
    for name in sorted(hosts):
        message = f"volume {name} does not respond on {', '.join(sorted(hosts[name]))}, so tasks hang or fail on it"
        yield Finding(Code.VOLUME, Severity.ERROR, message, CHECK_THE_SERVER)


def shares_of(task: Task) -> list[str]:
    """Return the names of the task's volumes whose driver options mount a network filesystem."""
    types = {item.source: item.volume.driver_options.get("type") for item in task.spec.container.mounts if item.volume}
    return [name for name, kind in types.items() if kind in NETWORK_FILESYSTEMS]


def _hung_shares(node: Node) -> set[str]:
    if node.description is None or node.status.state is NodeState.DOWN:
        return set()
    reports = (report for report in node.description.reports if report.code == ReportCode.HUNG_SHARE)
    return {name for report in reports for name in report.ids}
