"""Findings about sidecars, for the sidecar's own service and for its main service."""

from collections.abc import Iterator
from dataclasses import replace

from core.model import Service, Task, TaskState
from core.settings.service import settings_of
from core.settings.sidecars import NETWORK
from core.words import pluralize
from manager.diagnosis.failures import failures
from manager.diagnosis.placement import is_waiting, unplaced
from manager.diagnosis.tasks import assigned
from manager.finding import Code, Finding, Remedy, Severity
from manager.orchestrator.update_status import is_forward
from manager.rules.sidecars import main_of, main_task_of, shares_of, sidecars_of, tasks_beside
from manager.rules.tasks import is_live, is_wanted, newest
from manager.state.store import View


def in_run_of_main(view: View, service: Service) -> Service:
    """Return the sidecar of a job with that job's present run, to which its tasks belong. Return others unchanged."""
    main = main_of(view, service)
    return service if main is None else replace(service, job_status=main.job_status)


def of_sidecar(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield what the main service means for a sidecar's tasks."""
    name, sidecar, main = service.spec.name, settings_of(service.spec).sidecar, main_of(view, service)
    if sidecar is None:
        return
    if main is None:
        message = f"{name} waits for its main service {sidecar.main}, which does not exist"
        yield Finding(Code.SIDECAR, Severity.ERROR, message, f"create {sidecar.main}, or remove {name}")
        return
    mains, see = _live(view, main), f"see `pyswarm service explain {main.spec.name}`"
    if not mains:
        yield Finding(Code.SIDECAR, Severity.NOTE, f"{name} has no task, because {main.spec.name} has none", see)
    elif main.wait_reason or main.error:
        yield from (replace(item, code=Code.SIDECAR, remedy=see) for item in unplaced(view, main, mains, now))
    elif starting := sum(task.status.state < TaskState.RUNNING for task in mains):
        message = f"{starting} of {len(mains)} main {pluralize(len(mains), 'task')} not running yet"
        yield Finding(Code.SIDECAR, Severity.PROGRESS, message, see)
    yield from _not_restarted(view, service, main, mains)


def of_main(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield the problems of the service's sidecars, such as `sidecar proxy: 2 tasks failed ...`."""
    for sidecar in sidecars_of(view, service.spec.name):
        # The main service's own findings explain the groups that have no node.
        live = [task for task in _live(view, sidecar) if not is_waiting(main_task_of(view, task))]
        found = (
            *unplaced(view, sidecar, live, now),
            *failures(view, in_run_of_main(view, sidecar), now),
            *_not_restarted(view, sidecar, service, _live(view, service)),
            *assigned(view, [task for task in live if _has_started(main_task_of(view, task))], now),
        )
        for item in found:
            if item.severity is not Severity.NOTE:
                yield replace(item, code=Code.SIDECAR, message=f"sidecar {sidecar.spec.name}: {item.message}")


def ways_out_of_pause(view: View, service: Service) -> Iterator[Remedy]:
    """Yield a remedy for each sidecar that the service's paused update has changed."""
    for sidecar in filter(is_forward, sidecars_of(view, service.spec.name)):
        name = sidecar.spec.name
        if sidecar.previous_spec is None:
            yield Remedy(f"correct the sidecar {name}, or remove it")
        else:
            yield Remedy(
                f"correct the sidecar {name}, or return to its previous spec", f"pyswarm service rollback {name}"
            )


def _live(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks_of_service(service.id) if is_live(task)]


def _has_started(task: Task) -> bool:
    return task.status.state >= TaskState.STARTING


def _not_restarted(view: View, sidecar: Service, main: Service, mains: list[Task]) -> Iterator[Finding]:
    lasts = (newest(other for other in tasks_beside(view, task) if other.service_id == sidecar.id) for task in mains)
    ended = [task for task in lasts if task is not None and not is_wanted(task)]
    if not ended:
        return
    count = f"{len(ended)} {pluralize(len(ended), 'task')}"
    message = f"{count} ended and will not be restarted, because of the restart policy"
    blocks_traffic = NETWORK in shares_of(sidecar) and not main.spec.mode.is_job
    if blocks_traffic:
        message += f"; without this sidecar, a task of {main.spec.name} gets no traffic"
    is_error = blocks_traffic or any(task.status.state is not TaskState.COMPLETE for task in ended)
    again = f"pyswarm service update --force {main.spec.name}"
    yield Finding(
        Code.NOT_RESTARTED, Severity.ERROR if is_error else Severity.NOTE, message, "to start new groups", command=again
    )
