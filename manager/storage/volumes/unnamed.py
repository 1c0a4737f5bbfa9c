"""Keeps a slot on the node that has the data of its unnamed volumes."""

from core.model import Availability, Node, NodeState, StatusCode, Task
from core.versions import FORMER_AVAILABILITY
from manager.rules.nodes import hostname_of
from manager.rules.unnamed import data_for
from manager.scheduler.bound import Destination
from manager.state.store import View
from manager.storage.volumes.placement import WAITS


def destination(view: View, task: Task) -> Destination:
    """Return the node with the task's data, or a wait for it. A drained or lost node is given up."""
    data = None if task.node_id else data_for(view, task)
    if data is None or data.is_given_up:
        return Destination()
    node, target = data.node, data.volume.target
    if node.spec.availability is Availability.DRAIN:
        is_temporary = FORMER_AVAILABILITY in node.spec.labels
        return _waiting(node, target, "is being upgraded") if is_temporary else Destination()
    if node.spec.availability is Availability.PAUSE:
        return _waiting(node, target, "is paused. Activate it, or drain it to give up the data")
    if node.status.state is not NodeState.READY:
        return _waiting(node, target, "may return")
    return Destination(node.id, may_leave=True, unnamed_target=target)


def _waiting(node: Node, target: str, state: str) -> Destination:
    return Destination(reason=wait_for(node, target, state), code=StatusCode.WAITS_FOR_DATA)


def wait_for(node: Node, target: str, state: str) -> str:
    return f"{WAITS}its unnamed volume at {target} is on {hostname_of(node)}, which {state}"
