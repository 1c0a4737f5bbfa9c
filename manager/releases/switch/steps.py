"""Runs the switch of a release, which moves all clients to the new tasks at once.

The old tasks run on without clients until the release has passed its watch, so a revert only switches back.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain, count, islice

from core.ids import IdSource
from core.model import (
    Release,
    Service,
    Task,
    TaskState,
    Trial,
    UpdateFailure,
    UpdateState,
    UpdateStatus,
)
from core.settings.labels import STACK
from core.settings.stops import StopReason
from core.settings.updates import MAX_SWITCHED
from manager.orchestrator.rollout import DEFAULT_MONITOR
from manager.orchestrator.update_details import details_of, with_message
from manager.orchestrator.update_status import HALTED, IN_PROGRESS, config_of, finish, pause, state_of
from manager.rules.clients import is_switched, is_switching, may_get_clients, pool_move_of
from manager.rules.conditions import serves
from manager.rules.nodes import is_silent
from manager.rules.releases import active_release, is_past_watch
from manager.rules.tasks import is_dead, is_live, is_wanted, neighbours, replaces_tasks, replicas_of
from manager.rules.waits import may_still_run
from manager.state.store import Transaction, View
from manager.stops.gate import stop
from manager.transactions.trials import (
    in_progress,
    promote,
    serving_spec,
    start_new_tasks,
    version_of,
)

_ALL = 100
"""The share of the new tasks once they have the clients."""


def begin_switch(tx: Transaction, before: Service, service: Service, old_clients: tuple[str, ...], now: int) -> None:
    """Turn the update from `before` to the stored `service` into a switch."""
    serving = serving_spec(before, service.spec, state_of(service) is UpdateState.ROLLBACK_STARTED)
    if service.trial is not None or not replaces_tasks(serving.task, service.spec.task):
        return  # the switch of a superseded release goes on, or has ended
    status = service.update_status or with_message(UpdateStatus(UpdateState.UPDATING, now), IN_PROGRESS)
    trial = Trial(version_of(before, serving), is_switch=True, old_clients=old_clients)
    if before.trial is not None and (serving is before.spec or before.trial.old_clients_reach_standby):
        trial = _with_earlier_clients(tx, service, trial, before.trial.old_clients)
    tx.change(service, trial=trial, previous_spec=serving, update_status=status)


def _with_earlier_clients(view: View, service: Service, trial: Trial, earlier: tuple[str, ...]) -> Trial:
    """Return the switch without tying the old clients of a superseded one to its version, which they have never used.

    While some of them have clients themselves, they keep reaching the tasks on standby.
    """
    clients = (task for task in map(view.task, earlier) if task is not None and task.service_id != service.id)
    are_in_use = any(is_live(task) and may_get_clients(view, task) for task in clients)
    if are_in_use and any(task.is_standby and is_live(task) for task in view.tasks_of_service(service.id)):
        return replace(trial, old_clients=earlier, old_clients_reach_standby=True)
    return replace(trial, old_clients=tuple(task_id for task_id in trial.old_clients if task_id not in earlier))


def report_failure(tx: Transaction, service: Service, failure: UpdateFailure) -> None:
    """Pause the switch, so that the controller of releases undoes it."""
    task = tx.task(failure.task_id)
    if task is not None and is_dead(task):
        stop(tx, task, StopReason.ENDED)  # otherwise it would be restarted
    pause(tx, service, failure)


def reported_failure(service: Service) -> UpdateFailure | None:
    status = service.update_status
    if not is_switching(service) or status is None or status.state not in HALTED:
        return None
    return details_of(status).failure


def has_passed(view: View, service: Service) -> bool:
    """Return whether the service's release has accepted the switch. A new task that fails now is only restarted."""
    release = view.get(Release, service.release.id) if service.release else None
    return release is not None and is_past_watch(release)


def advance_switch(tx: Transaction, service: Service, new_tasks: Sequence[Task], ids: IdSource, now: int) -> None:
    """Take the next step of a switch in which no new task has failed. `new_tasks` are the wanted new tasks."""
    stored = service.trial
    assert stored is not None
    needed = replicas_of(service)
    if not 0 < needed <= MAX_SWITCHED:  # the service was scaled
        promote(tx, service, f"the service has {needed} replicas now", now)
        return
    _keep_number(tx, service, new_tasks, ids, now)
    status = _next_status(tx, service, stored, now)
    if status != stored:
        _store(tx, service, status, now)
        return
    is_watched = status.step_started_at > 0 and now >= watch_end(tx, service) and not _is_held(tx, service)
    if is_watched and _healthy_slots(tx, service, is_on_trial=True) >= needed:
        _retire_old_tasks(tx, service, now)


def can_switch(view: View, service: Service) -> bool:
    """Return whether all new tasks of a switch are ready, and the old ones still have the clients."""
    if not is_switching(service) or is_switched(service) or reported_failure(service):
        return False
    return _healthy_slots(view, service, is_on_trial=True) >= replicas_of(service) > 0


def switch_clients(tx: Transaction, service: Service, now: int) -> None:
    assert service.trial is not None
    _store(tx, service, replace(service.trial, share=_ALL, step_started_at=now), now)


def _store(tx: Transaction, service: Service, status: Trial, now: int) -> None:
    side = "new" if status.share else "old"
    tx.change(service, trial=status, update_status=in_progress(service, f"clients go to the {side} tasks", now))


def monitor_end(view: View, service: Service) -> int:
    """Return the time (ns) at which the new tasks of a switch have all served for their monitor period."""
    assert service.trial is not None
    return service.trial.step_started_at + _monitor_of(view, service)


def watch_end(view: View, service: Service) -> int:
    """Like `monitor_end`, but if connection pools have moved to the new tasks, the period counts from then."""
    move = pool_move_of(service)
    return max(monitor_end(view, service), move.moved_at + _monitor_of(view, service) if move else 0)


def _monitor_of(view: View, service: Service) -> int:
    return config_of(view, service).monitor or DEFAULT_MONITOR


def _keep_number(tx: Transaction, service: Service, new_tasks: Sequence[Task], ids: IdSource, now: int) -> None:
    """Start or remove new tasks until there is one for each replica. They take the slots of the old tasks first."""
    needed = replicas_of(service)
    slots = [neighbours(tx, task) for task in sorted(new_tasks, key=lambda task: task.slot)]
    serving_first = sorted(slots, key=lambda tasks: not any(serves(tx, task) for task in tasks))
    for task in chain.from_iterable(serving_first[needed:]):  # a leaving task would get another replacement
        stop(tx, task, StopReason.SCALED_DOWN, removes=True)
    used = {task.slot for task in tx.tasks_of_service(service.id) if is_wanted(task)}
    preferred = sorted(used - {task.slot for task in new_tasks})
    further = (slot for slot in count(1) if slot not in used)
    missing = max(0, needed - len(new_tasks))
    start_new_tasks(tx, service, list(islice(chain(preferred, further), missing)), ids, now)


def _next_status(view: View, service: Service, stored: Trial, now: int) -> Trial:
    """Return the status that gives the clients to the new tasks once all are ready, unless a release does that.

    While some are missing, the clients stay where they are, unless only the other version has a healthy task. A
    silent node is no reason to switch back, because the new tasks of other services may need this version.
    """
    new = _healthy_slots(view, service, is_on_trial=True)
    old = _healthy_slots(view, service, is_on_trial=False)
    if new >= replicas_of(service) and (stored.share or not _is_held(view, service)):
        return replace(stored, share=_ALL, step_started_at=stored.step_started_at or now)
    incomplete = replace(stored, step_started_at=0)
    if stored.share and any(map(is_silent, view.nodes())) and (running := _running_slots(view, service)):
        return stored if new and running >= replicas_of(service) else incomplete
    if new and not old:
        return replace(incomplete, share=_ALL)
    if old and not new:
        return replace(incomplete, share=0)
    return incomplete


def _healthy_slots(view: View, service: Service, is_on_trial: bool) -> int:
    tasks = (task for task in view.tasks_of_service(service.id) if task.is_on_trial == is_on_trial)
    return len({task.slot for task in tasks if serves(view, task)})


def _running_slots(view: View, service: Service) -> int:
    """Return how many replicas have a new task that runs, if only on a silent node."""
    running = (task for task in view.tasks_of_service(service.id) if task.status.state is TaskState.RUNNING)
    return len({task.slot for task in running if task.is_on_trial and is_wanted(task) and may_still_run(view, task)})


def _is_held(view: View, service: Service) -> bool:
    """Return whether a release decides when the clients switch, and may still switch them back."""
    release = active_release(view, service.spec.labels.get(STACK, ""))
    return release is not None and not is_past_watch(release)


def _retire_old_tasks(tx: Transaction, service: Service, now: int) -> None:
    promote(tx, service, "the old tasks stop", now)
    promoted = tx.service(service.id)
    assert promoted is not None
    finish(tx, promoted, now)
