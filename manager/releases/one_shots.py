"""Services that run to completion, such as migrations."""

from core.model import Service, Task, TaskState
from core.settings.service import settings_of
from core.settings.stops import StopReason
from manager.orchestrator.start_conditions import has_completed
from manager.rules.releases import services_of
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_live
from manager.rules.waits import may_still_run
from manager.state.store import Transaction, View
from manager.stops.gate import stop


def ran_to_completion(view: View, service: Service) -> bool:
    """Return whether a service that is no job has ended with exit code 0, so that a new spec would run it again."""
    if service.spec.mode.is_job or is_stopped(view, service):
        return False
    tasks = view.tasks_of_service(service.id)
    return not any(map(is_live, tasks)) and has_completed(view, service)


def is_busy(view: View, service: Service) -> bool:
    """Return whether a task runs, is about to, or has not stopped yet. A task in its restart delay does not count."""
    return any(_was_started(view, task) for task in view.tasks_of_service(service.id))


def busy_one_shots(view: View, stack: str) -> list[Service]:
    """Return the one-shot services that a release has started, and that still run. Nothing waits for a smoke test."""
    services = (item for item in services_of(view, stack).values() if not settings_of(item.spec).smoke_test)
    return [item for item in services if item.release and item.release.is_one_shot and is_busy(view, item)]


def halt_one_shots(tx: Transaction, stack: str, stops_running: bool = False) -> None:
    """Give no further task to the unfinished one-shot services that a release has started."""
    for service in services_of(tx, stack).values():
        if service.release is None or not service.release.is_one_shot or has_completed(tx, service):
            continue
        for task in list(tx.tasks_of_service(service.id)):
            if is_live(task) and (stops_running or settings_of(task.spec).smoke_test or not _was_started(tx, task)):
                stop(tx, task, StopReason.RELEASE_ENDED)
        if not service.halted:
            tx.change(service, halted=True)


def _was_started(view: View, task: Task) -> bool:
    return task.desired_state > TaskState.READY and may_still_run(view, task)
