"""Lists the objections of each node to a task. An objection is a reason why the node cannot run the task."""

from collections.abc import Collection, Iterable

from core.model import MainTask, Node, NodeFit, Objection, Task, TaskState
from manager.rules.paths import admits_all, uses_of
from manager.rules.sidecars import main_task_of, shares_of, sidecars_of
from manager.scheduler.advice import name_of, objection
from manager.scheduler.filters import filters_for
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.nodes import Nodes
from manager.scheduler.requirements import Requirements, RequirementsCache, current_requirements
from manager.scheduler.sidecars import joint_requirements, unplaced_sidecars
from manager.state.store import View


def node_fits(view: View, wanted: Task, suspects: Collection[str]) -> tuple[NodeFit, ...]:
    """Return each node's objections to the task `wanted`. The nodes are sorted by hostname.

    `suspects` are the ids of nodes whose connection is broken.
    """
    return _node_fits(view.nodes(), view.tasks(), suspects, wanted, view)


def _node_fits(
    nodes: Iterable[Node], tasks: Iterable[Task], suspects: Collection[str], wanted: Task, view: View
) -> tuple[NodeFit, ...]:
    cache = RequirementsCache()
    mirror = Nodes(cache, suspects.__contains__)
    for node in nodes:
        mirror.update_suspect(mirror.put(node))
    for task in tasks:
        mirror.observe(task)
    requirements = joint_requirements([current_requirements(task, view) for task in _group_of(view, wanted)])
    return tuple(_fit(info, wanted.service_id, requirements) for info in sorted(mirror, key=name_of))


def could_replace(view: View, task: Task, other: Task, suspects: Collection[str] = ()) -> bool:
    """Return whether `task` could run in place of the task `other` on the same node."""
    node = view.node(other.node_id)
    if node is None or task.node_id not in ("", node.id):
        return False
    left = (held for held in view.tasks_of_node(node.id) if main_task_of(view, held).id != other.id)
    (fit,) = _node_fits([node], left, suspects, task, view)
    return not fit.objections


def fits_any_node(view: View, task: Task) -> bool:
    """Return whether a node could run `task` beside its present tasks."""
    return any(not objections_on(view, task, node) for node in view.nodes())


def objections_on(view: View, task: Task, node: Node) -> tuple[Objection, ...]:
    """Return why the node cannot run `task` beside its present tasks."""
    (fit,) = _node_fits([node], view.tasks_of_node(node.id), (), task, view)
    if admits_all(uses_of(view, view.service(task.service_id), task.spec), node):
        return fit.objections
    return (*fit.objections, Objection("paths", ("lacks a path that the task mounts",)))


def _group_of(view: View, task: Task) -> list[Task]:
    """Return the task, and the tasks that need a node with it. For a hypothetical task, add hypothetical sidecars."""
    if task.id:
        main = main_task_of(view, task)
        return [main, *unplaced_sidecars(view, main)] if main.status.state < TaskState.ASSIGNED else [task]
    sidecars = (
        Task(service_id=item.id, service_name=item.spec.name, spec=item.spec.task, main=MainTask("", shares_of(item)))
        for item in sidecars_of(view, task.service_name)
    )
    return [task, *sidecars]


def _fit(info: NodeInfo, service_id: str, requirements: Requirements) -> NodeFit:
    objections = (
        objection(item.name, list(item.advise(requirements, info)))
        for item in filters_for(requirements)
        if not item.accepts(requirements, info)
    )
    return NodeFit(
        node_id=info.id, hostname=name_of(info), tasks=info.tasks_of(service_id), objections=tuple(objections)
    )
