"""Finds the tasks that a user means by the name or id of a service, task or container."""

import re
from difflib import get_close_matches

from core.errors import FailedPrecondition, NotFound
from core.model import Service, Task, TaskState, TaskStatus
from manager.rules.conditions import RUNS, condition_of
from manager.rules.tasks import is_wanted
from manager.state.lookup import full_name_of
from manager.state.store import View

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


def running_tasks(view: View, ref: str) -> list[Task]:
    """Return the running tasks of the service `ref`, sorted by slot, or the task `ref`, such as `web.3`.

    Raises NotFound if there is neither, and FailedPrecondition if none of the service's tasks runs.
    """
    service = view.service_by_name(ref) or view.service(ref)
    if service is None:
        task = None if "." not in ref and full_name_of(view, ref) else find_task(view, ref)
        if task is None:
            raise NotFound(f"there is no service or running task {ref}{_advice(view, ref)}")
        return [task]
    tasks = view.tasks_of_service(service.id)
    running = [task for task in tasks if condition_of(view, task) in RUNS]
    if not running:
        raise FailedPrecondition(f"{ref} has no running task: to see why, run `pyswarm service explain {ref}`")
    return sorted(running, key=lambda task: (task.slot, task.node_id, task.meta.created_at))


def _advice(view: View, ref: str) -> str:
    """Return a hint for a wrong `ref`; empty if no service has a similar name."""
    name, dot, place = ref.partition(".")
    if view.service_by_name(name) is not None:
        return f": to see the tasks of {name}, run `pyswarm service ps {name}`"
    names = sorted(service.spec.name for service in view.services())
    similar = full_name_of(view, name) or next(iter(get_close_matches(name, names, 1)), "")
    return f" (did you mean {similar}{dot}{place}?)" if similar else ""
