"""What the leader knows about the load of autoscaled services. Nothing of it is stored."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from core.clock import SECOND
from core.model import Service, Task
from core.model.autoscale import AutoscaleStatus
from core.settings.autoscale import LABEL
from manager.state.store import View

PERIOD = 15 * SECOND
"""The time (ns) between two reports of a node, and between two decisions."""
_MAX_AGE = 35 * SECOND
"""An older report counts as missing. A report may take two periods if its stream is opened again."""


class TaskLoad(NamedTuple):
    cpus: float
    memory: float
    """Bytes."""


class NodeReport(NamedTuple):
    since: int
    until: int
    """The CPU figures are averages between these two times (ns, by the leader's clock)."""
    tasks: Mapping[str, TaskLoad]


@dataclass(slots=True)
class Readings:
    reports: dict[str, NodeReport] = field(default_factory=dict)
    """The last report of each node, by the node's id."""
    statuses: dict[str, AutoscaleStatus] = field(default_factory=dict)
    """The last decision about each service, by the service's id."""

    def report_for(self, task: Task, now: int) -> NodeReport | None:
        """Return the report of the task's node, if it is recent and has the task."""
        report = self.reports.get(task.node_id)
        return report if report is not None and now - report.until <= _MAX_AGE and task.id in report.tasks else None

    def status(self, service_ids: Collection[str]) -> list[AutoscaleStatus]:
        """Return the decisions about these services; without ids, about all services."""
        return [self.statuses[service_id] for service_id in service_ids or self.statuses if service_id in self.statuses]


def labelled_services(view: View) -> list[Service]:
    """Return the services that have the label `pyswarm.autoscale`, even with a wrong value."""
    return view.find(Service, "autoscale", LABEL)
