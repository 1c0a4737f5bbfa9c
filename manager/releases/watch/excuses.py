"""Decides for which failed requests a silent node may be to blame, and not the new version."""

from collections.abc import Mapping

from core.model import Node, NodeState, Service, Silence, Task, TaskState
from core.settings.routes import is_router
from core.settings.unnamed_volumes import is_unnamed
from manager.releases.watch.route_watch import RECOVERY, Excuses
from manager.rules.conditions import serving_tasks
from manager.rules.nodes import end_of_silence, is_silent
from manager.state.store import View


class Silences:
    """The latest silences of nodes that one leader has seen."""

    def __init__(self) -> None:
        self._disturbed_until = 0
        self._silent_until: dict[str, int] = {}
        """By the ids of nodes."""

    def note_disturbance(self, now: int) -> None:
        """Record that any node may have been cut off until now."""
        self._disturbed_until = now + RECOVERY

    def note(self, view: View, node: Node, now: int) -> None:
        """Record that the node has been silent until now.

        An extended grace period excuses no errors: it has no limit, and the node's containers and network work then.
        """
        self._silent_until[node.id] = min(now, end_of_silence(view, node, Silence.SHORT))

    def excuses(self, view: View, services: Mapping[str, Service], now: int) -> Excuses:
        """Return the excuses for the routes of a stack. Only a node that may carry their requests gives one."""
        for node in filter(is_silent, view.nodes()):
            self.note(view, node, now)
        self._silent_until = {node_id: time for node_id, time in self._silent_until.items() if now < time + RECOVERY}
        some_until, all_until = 0, self._disturbed_until
        for node_id, time in self._silent_until.items():
            tasks = _carrying_tasks(view, node_id, services)
            if tasks:
                some_until = max(some_until, time + RECOVERY)
            if any(_may_fail_all(view, task) for task in tasks):
                all_until = max(all_until, time + RECOVERY)
        return Excuses(some_until, all_until)


def _carrying_tasks(view: View, node_id: str, services: Mapping[str, Service]) -> list[Task]:
    """Return the node's router, and its tasks of the stack or in the stack's networks."""
    networks = {network.network_id for service in services.values() for network in service.spec.task.networks}
    found = []
    for task in view.tasks_of_node(node_id):
        is_related = task.service_name in services or any(item.network_id in networks for item in task.spec.networks)
        if task.status.state is TaskState.RUNNING and (is_related or is_router(task)):
            found.append(task)
    return found


def _may_fail_all(view: View, task: Task) -> bool:
    """Return whether the silence of the task's node may explain that all requests fail, and not only a share."""
    if is_router(task):
        node = view.node(task.node_id)
        # Once it is back, it reports the requests from the time when it was cut off.
        return node is not None and node.status.state is NodeState.READY and not is_silent(node)
    service = view.service(task.service_id)
    writes = any(not mount.read_only for mount in task.spec.container.mounts)
    if service is None or writes or any(is_unnamed(claim.name) for claim in task.volumes):
        return True  # a task with data may be a database's primary
    others = (other for other in serving_tasks(view, service) if other.node_id != task.node_id)
    return all(other.is_on_trial != task.is_on_trial for other in others)
