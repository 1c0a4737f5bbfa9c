"""Tells a new task what the other tasks of its service have shown, for the check of its readiness."""

from itertools import islice

from core.model import Peers, ReadyState, Task
from core.settings.service import settings_of
from manager.queries.tasks import is_running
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
    own_slot = view.tasks_of_slot(task.service_id, slot_of(task))
    others = [*own_slot, *islice(view.tasks_of_service(task.service_id), _MAX_OTHERS)]
    running = [other for other in others if is_running(view, other)]
    checks = [other.status.readiness for other in running if other.status.readiness]
    return Peers(
        listen=any(check.state is ReadyState.READY or ports.intersection(check.open_ports) for check in checks),
        address=next((other.addresses[0].address.partition("/")[0] for other in running if other.addresses), ""),
        has_run=any(other.status.started_at and other.spec == task.spec for other in others),
    )
