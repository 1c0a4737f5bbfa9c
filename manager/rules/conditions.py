"""Says whether a task works, by its report, its node and its sidecars.

Ask this to know whether a task can serve clients. The state RUNNING alone says only that it had started at its node's
last report; code that needs just that fact reads the state.
"""

from enum import Enum, auto

from core.model import NodeState, Service, Task, TaskState
from manager.rules.sidecars import may_serve, sidecars_run
from manager.rules.tasks import is_live
from manager.state.store import View


class Condition(Enum):
    STARTING = auto()
    """The task has not become ready yet. It may still lack a node, or wait for a smoke test."""
    SERVING = auto()
    UNHEALTHY = auto()
    """The task runs, but fails its health check, or lacks a sidecar that shares its network."""
    SILENT = auto()
    """The task served at its last report, but its node is down. It may well still serve."""
    GONE = auto()
    """The task has ended, is being stopped or is on standby, or it did not serve when its node went down."""


MAY_SERVE = (Condition.SERVING, Condition.SILENT)
RUNS = (Condition.SERVING, Condition.UNHEALTHY)


def condition_of(view: View, task: Task) -> Condition:
    if not is_live(task) or task.is_standby:
        return Condition.GONE
    if task.status.state < TaskState.ASSIGNED:
        return Condition.STARTING
    node = view.node(task.node_id)
    if node is None:
        return Condition.GONE
    reported = _reported_condition(view, task)
    if node.status.state is not NodeState.DOWN:
        return reported
    return Condition.SILENT if reported is Condition.SERVING else Condition.GONE


def serves(view: View, task: Task) -> bool:
    return condition_of(view, task) is Condition.SERVING


def serving_tasks(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks_of_service(service.id) if serves(view, task)]


def group_serves(view: View, task: Task) -> bool:
    """Return whether the task serves, and even those of its sidecars run that its clients do not need."""
    return serves(view, task) and sidecars_run(view, task)


def _reported_condition(view: View, task: Task) -> Condition:
    if task.status.state < TaskState.RUNNING or task.is_untested:
        return Condition.STARTING
    if task.status.err or not may_serve(view, task):
        return Condition.UNHEALTHY
    return Condition.SERVING
