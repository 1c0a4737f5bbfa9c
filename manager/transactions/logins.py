"""Stores a service's new registry login, which is no new version of the service."""

from core.model import Service, ServiceSpec
from manager.rules.logins import login_of, with_login
from manager.rules.releases import is_same_spec
from manager.rules.tasks import in_order, is_live, was_rejected_by_node
from manager.rules.teams import keeps_credentials
from manager.state.store import Transaction, View


def has_new_login(view: View, spec: ServiceSpec, service: Service) -> bool:
    """Return whether `spec` has another login than the service, which also suits the service's present image."""
    return login_of(spec) != login_of(service.spec) and keeps_credentials(view, service.spec, spec)


def changes_no_setting(spec: ServiceSpec, service: Service) -> bool:
    """Return whether an update to `spec` is not forced, and can change only the login."""
    return is_same_spec(spec, service.spec) and spec.task.force_update == service.spec.task.force_update


def store_login(tx: Transaction, service: Service, login: str, by: str) -> None:
    """Put the login into the present and the previous spec, and let rejected tasks try again."""
    previous = service.previous_spec
    if previous is not None and keeps_credentials(tx, previous, service.spec):
        previous = with_login(previous, login)
    tx.change(service, spec=with_login(service.spec, login), previous_spec=previous, changed_by=by)
    _excuse_rejections(tx, service)


def _excuse_rejections(tx: Transaction, service: Service) -> None:
    """Excuse each empty slot's last task if it was rejected. It has never started, so a new try repeats nothing."""
    empty_slots = [tasks for tasks in tx.slots(service.id).values() if not any(map(is_live, tasks))]
    for tasks in empty_slots:
        last = in_order(tasks)[-1]
        if was_rejected_by_node(last) and not last.is_excused:
            tx.change(last, is_excused=True)
