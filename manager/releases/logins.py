"""Stores the registry logins of a deployment or rollback, and decides whether these are all that it changes."""

from core.model import Release, ReleasedObject, Service
from core.settings.releases import Action
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_status import HALTED, state_of
from manager.releases.one_shots import is_busy
from manager.rules.logins import login_of
from manager.rules.releases import changed_services, services_of, unpacked
from manager.state.store import Transaction, View
from manager.transactions.logins import has_new_login, store_login


def store_logins(tx: Transaction, release: Release) -> tuple[ReleasedObject, ...]:
    """Give the stack's services the release's logins at once. Return an item for each service with a new one."""
    wanted = unpacked(release.specs).wanted
    renewed = []
    for name, service in sorted(services_of(tx, release.stack).items()):
        if name in wanted and has_new_login(tx, wanted[name], service):
            store_login(tx, service, login_of(wanted[name]), release.options.by)
            renewed.append(ReleasedObject("registry login", name, service.id, is_new=False))
    return tuple(renewed)


def only_repeats(view: View, release: Release) -> bool:
    """Return whether the release changes no spec, and would resume a paused update, or only run jobs again.

    A deployment with a new login does neither, because a timer may repeat it.
    """
    members = changed_services(release)
    if release.is_rollback or any(member.action != Action.RUN or member.was_stopped for member in members):
        return False
    if any(member.replaced_volumes for member in members):
        return False
    services = services_of(view, release.stack)
    if any(state_of(services[member.name]) in HALTED for member in members):
        return True
    return all(member.is_one_shot and _has_run(view, services[member.name]) for member in members)


def _has_run(view: View, service: Service) -> bool:
    return has_completed(view, service) or is_busy(view, service)
