"""Decides which version of a service gets the clients, while old and new tasks run side by side."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice

from core.model import PoolMove, Release, Service, StoreObject, Task, TaskState
from core.settings.labels import STACK
from core.settings.releases import State
from core.settings.service import settings_of
from manager.rules.conditions import Condition, condition_of
from manager.rules.impairments import impairment_of
from manager.rules.releases import newest_release
from manager.rules.sidecars import may_serve, with_main_tasks
from manager.rules.tasks import counts_as_running, is_live, neighbours
from manager.state.store import Event, EventKind, View

_MAX_READ = 100
"""The number of tasks that `listens` reads, so that its time does not grow with the service."""


def is_switching(service: Service) -> bool:
    """Return whether the service is between the start of a switch and its promotion or rollback."""
    return service.trial is not None and service.trial.is_switch


def is_switched(service: Service) -> bool:
    """Return whether all clients go to the new tasks, while the old ones still run."""
    return service.trial is not None and service.trial.is_switch and service.trial.share > 0


def pool_move_of(service: Service) -> PoolMove | None:
    return service.trial.pools if service.trial else None


def tasks_with_pools(view: View, service: Service) -> list[Task]:
    """Return the old tasks of a switched service that still get requests on open connections."""
    old = (task for task in view.tasks_of_service(service.id) if not task.is_on_trial)
    return [task for task in old if task.status.has_pool and counts_as_running(view, task)]


def is_canary_task(task: Task) -> bool:
    """Return whether the task belongs to a canary update with steps. To users, a switch is an ordinary update."""
    return task.is_on_trial and settings_of(task.spec).canary is not None


def has_active_version(service: Service | None, task: Task) -> bool:
    """Return whether the task has the version to which the service's name and published ports lead."""
    return not task.is_standby and task.is_on_trial == (service is not None and is_switched(service))


def is_reachable(view: View, task: Task) -> bool:
    """Return whether clients can be sent to the task. See also `manager.orchestrator.bypass`."""
    container = task.status.container
    if container is None or not container.address:
        return False
    condition = condition_of(view, replace(task, is_standby=False) if task.is_standby else task)
    if condition is not Condition.SILENT:
        is_avoided = task.is_bypassed and impairment_of(view.node(task.node_id)) is not None
        return condition is Condition.SERVING and not is_avoided
    node = view.node(task.node_id)
    return node is not None and node.status.down_since > 0 and not task.is_bypassed


def may_get_clients(view: View, task: Task) -> bool:
    """Return whether the service's name and published ports may lead to the task, once it runs."""
    return has_active_version(view.service(task.service_id), task) and may_serve(view, task)


def old_clients_of(view: View, service: Service) -> tuple[str, ...]:
    """Return the ids of the tasks that keep reaching those with `has_given_up_clients`."""
    release = _release_of(view, service)
    if release is not None and release.watch is not None and service.id in _withdrawn_by(release):
        return release.watch.old_clients
    return service.trial.old_clients if service.trial else ()


def has_given_up_clients(view: View, task: Task) -> bool:
    """Return whether the task is an old one of a service whose clients have switched, or whose name is withdrawn."""
    service = view.service(task.service_id)
    if service is None:
        return False
    if service.id in _withdrawn_by(_release_of(view, service)):
        return has_active_version(service, task)
    return keeps_old_clients(service) and not task.is_on_trial and task.is_standby == _standby_has_old_clients(service)


def keeps_old_clients(service: Service) -> bool:
    """Return whether the service's name leads `Trial.old_clients` to another version than the other clients."""
    return is_switched(service) or _standby_has_old_clients(service)


def _standby_has_old_clients(service: Service) -> bool:
    return service.trial is not None and service.trial.old_clients_reach_standby


def _release_of(view: View, service: Service) -> Release | None:
    stack = service.spec.labels.get(STACK)
    return newest_release(view, stack) if stack else None


def _withdrawn_by(release: StoreObject | None) -> set[str]:
    if isinstance(release, Release) and release.state == State.RUNNING and release.watch is not None:
        return set(release.watch.withdrawn)
    return set()


def with_withdrawals(view: View, events: Sequence[Event]) -> Sequence[Event]:
    """Return `events`, followed by events without a change for services whose withdrawal begins or ends."""
    found = list(events)
    for event in events:
        for service_id in sorted(_withdrawn_by(event.object) ^ _withdrawn_by(event.old)):
            if (service := view.service(service_id)) is not None:
                found.append(Event(EventKind.UPDATE, service, service))
                found += [Event(EventKind.UPDATE, task, task) for task in view.tasks_of_service(service_id)]
    return found


def has_switched(event: Event) -> bool:
    """Return whether the event gives a service's clients to its other version."""
    service = event.object
    old = event.old
    return isinstance(service, Service) and isinstance(old, Service) and is_switched(old) != is_switched(service)


def with_affected_tasks(view: View, events: Sequence[Event]) -> Sequence[Event]:
    """Return `events`, followed by an event without a change for each task whose `may_get_clients` they affect."""
    switched = [event.object.id for event in events if has_switched(event)]
    tasks = [task for service_id in switched for task in view.tasks_of_service(service_id)]
    return [*with_main_tasks(view, events), *(Event(EventKind.UPDATE, task, task) for task in tasks)]


def listens(view: View, service: Service) -> bool:
    return bool(open_ports_of(view, service))


def open_ports_of(view: View, service: Service) -> tuple[int, ...]:
    """Return the TCP ports that a running task of the service has reported. Its node may be down."""
    for task in islice(view.tasks_of_service(service.id), _MAX_READ):
        readiness = task.status.readiness
        runs = counts_as_running(view, task) or (is_live(task) and task.status.state is TaskState.RUNNING)
        if readiness is not None and readiness.open_ports and runs:
            return readiness.open_ports
    return ()


def drain_timeout_of(view: View, task: Task) -> int:
    """Return how long (ns) the stop signal of a task may wait for its open requests.

    The result is 0 if the slot's next task waits for this one, because the wait would prolong an outage.
    """
    service = view.service(task.service_id)
    timeout = settings_of(service.spec if service else task.spec).updates.drain_timeout
    if not timeout:
        return 0
    is_awaited = any(is_live(other) and other.desired_state is TaskState.READY for other in neighbours(view, task))
    return 0 if is_awaited else timeout
