"""Finds the running tasks that a user means."""

from difflib import get_close_matches

from core.errors import FailedPrecondition, NotFound
from core.model import Task
from manager.store import View
from manager.tasks import is_running, is_wanted
from pyswarm.daemon.task_lookup import find_task


def running_tasks(view: View, ref: str) -> list[Task]:
    """Return the running tasks of the service `ref`, sorted by slot, or the task `ref`, such as `web.3`.

    Raises NotFound if there is neither, and FailedPrecondition if none of the service's tasks runs.
    """
    service = view.service_by_name(ref) or view.service(ref)
    if service is None:
        task = find_task(view, ref)
        if task is None:
            raise NotFound(f"there is no service or running task {ref}{_advice(view, ref)}")
        return [task]
    tasks = view.tasks_of_service(service.id)
    running = [task for task in tasks if is_wanted(task) and is_running(view, task)]
    if not running:
        raise FailedPrecondition(f"{ref} has no running task: to see why, run `pyswarm service explain {ref}`")
    return sorted(running, key=lambda task: (task.slot, task.node_id, task.meta.created_at))


def _advice(view: View, ref: str) -> str:
    """Return a hint for a wrong `ref`; empty if no service has a similar name."""
    name, dot, place = ref.partition(".")
    if view.service_by_name(name) is not None:
        return f": to see the tasks of {name}, run `pyswarm service ps {name}`"
    similar = get_close_matches(name, [service.spec.name for service in view.services()], 1)
    return f" (did you mean {similar[0]}{dot}{place}?)" if similar else ""
