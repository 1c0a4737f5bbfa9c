"""Finds the task whose container a user means."""

import re

from core.model import Service, Task, TaskState, TaskStatus
from manager.store import View
from manager.tasks import is_wanted

_CONTAINER_ID = re.compile(r"[0-9a-f]{4,64}")
_SHORTEST_TASK_ID = 8


def container_of(status: TaskStatus) -> str:
    """Return the id of the task's container; empty if there is none."""
    return status.container.container_id if status.container is not None else ""


def find_task(view: View, ref: str) -> Task | None:
    """Return the task with this name, id or container, or the running task of a slot such as `web.3`.

    An id may be shortened if only one task matches. Tasks without a container are not found.
    """
    service_name, dot, place = ref.partition(".")  # `place` can be a hostname with dots
    named = view.task(ref.rpartition(".")[2])
    if named is not None and ref in (named.name, named.id):
        found = [named]
    elif dot:
        service = view.service_by_name(service_name)
        found = _running_in(view, service, place) if service is not None else []
    else:
        found = _by_short_id(view, ref)
    with_container = [task for task in found if container_of(task.status)]
    return with_container[0] if len(with_container) == 1 else None


def is_exact(task: Task, ref: str) -> bool:
    """Return whether `ref` is the task's full name or its container's full id."""
    return ref in (task.name, container_of(task.status))


def _running_in(view: View, service: Service, place: str) -> list[Task]:
    """Return the service's running tasks in a slot, or on a node if the service is global.

    Tasks that shall stop are returned only if there are no others.
    """
    running = [
        task
        for task in view.tasks_of_service(service.id)
        if task.status.state is TaskState.RUNNING
        and (place == task.place or (not task.slot and place == hostname(view, task.node_id)))
    ]
    # The tasks of a lost node keep the state RUNNING after they were replaced.
    return [task for task in running if is_wanted(task)] or running


def hostname(view: View, node_id: str) -> str:
    """Return the node's hostname, or the node's id if the hostname is unknown."""
    node = view.node(node_id)
    return (node.description.hostname if node is not None and node.description is not None else "") or node_id


def _by_short_id(view: View, ref: str) -> list[Task]:
    if _CONTAINER_ID.fullmatch(ref):
        found = [task for task in view.tasks() if container_of(task.status).startswith(ref)]
        if found:
            return found
    return view.with_id_prefix(Task, ref) if len(ref) >= _SHORTEST_TASK_ID else []
