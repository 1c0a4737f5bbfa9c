"""Tells a new task what the other tasks of its service have shown, for the check of its readiness."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice

from core.model import Peers, ReadyState, Task, TaskState
from core.settings.releases import State
from core.settings.service import settings_of
from manager.rules.handover import rivals_of
from manager.rules.releases import safe_release_of, unpacked
from manager.rules.tasks import counts_as_running, is_wanted, newest, replaces_tasks
from manager.rules.waits import may_still_run
from manager.state.store import View, slot_of

_MAX_OTHERS = 100
"""The number of tasks of other slots that are read, so that the time for a task does not grow with the service."""


def peers_of(view: View, task: Task) -> Peers | None:
    """Return None if the task's readiness is not checked.

    Only running tasks show that a port is used. Otherwise, services that need each other's DNS names before they listen
    could not start again after an outage.
    """
    ports = settings_of(task.spec).ready.ports
    if ports is None:
        return None
    others = _other_tasks(view, task)
    same = [other for other in others if other.spec == task.spec]
    running = [other for other in others if other.status.state is TaskState.RUNNING and may_still_run(view, other)]
    checks = [other.status.readiness for other in running if other.status.readiness]
    reachable = [other for other in running if other.addresses and counts_as_running(view, other)]
    staying = [other for other in reachable if is_wanted(other) and other.id != task.replaces]
    reachable = staying or reachable
    has_run = any(other.status.started_at for other in same) and not _is_new_version(view, task)
    peers = Peers(
        listen=any(check.state is ReadyState.READY or ports.intersection(check.open_ports) for check in checks),
        address=reachable[0].addresses[0].address.partition("/")[0] if reachable else "",
        has_run=has_run,
        udp_ports=_udp_ports(running if has_run else others),
    )
    if ports:
        return peers
    return replace(peers, ports=next((check.open_ports for check in checks if check.open_ports), ()))


def _udp_ports(tasks: Sequence[Task]) -> tuple[int, ...]:
    """Return the open UDP ports of the newest task with any. That task may have ended in a failed update."""
    task = newest(task for task in tasks if task.status.readiness and task.status.readiness.udp_ports)
    return task.status.readiness.udp_ports if task and task.status.readiness else ()


def _is_new_version(view: View, task: Task) -> bool:
    """Return whether a running deployment introduces the task's spec. No earlier task has proved it."""
    service = view.service(task.service_id)
    release = safe_release_of(view, service) if service else None
    if release is None or release.state != State.RUNNING or release.is_rollback:
        return False
    earlier = unpacked(release.specs).earlier.get(task.service_name)
    return earlier is not None and replaces_tasks(earlier.task, task.spec)


def _other_tasks(view: View, task: Task) -> list[Task]:
    """Return tasks of the service, those of the task's slot first. A renamed service has those of its old name too."""
    found = [*view.tasks_of_slot(task.service_id, slot_of(task))]
    found += islice(view.tasks_of_service(task.service_id), _MAX_OTHERS)
    service = view.service(task.service_id)
    if service is not None and service.is_passive:
        for rival in rivals_of(view, service):
            found += islice(view.tasks_of_service(rival.id), _MAX_OTHERS)
    return found
