"""Says whether a task's successor starts before or after the task's stop."""

from core.known_software import is_store
from core.levels import LEVEL_0_5, LEVEL_0_6
from core.model import Release, Service, ServiceMode, ServiceSpec, Task, UpdateOrder
from core.settings.releases import Action, Method
from core.settings.service import settings_of
from manager.queries.bindings import absent_volume, exclusive_volumes
from manager.queries.clients import listens, open_ports_of
from manager.queries.members import quorum_of
from manager.queries.paths import is_only_place
from manager.queries.releases import has_mark, member_of, safe_release_of
from manager.queries.sidecars import members_of, tasks_beside
from manager.queries.tasks import replicas_of
from manager.queries.unnamed import passes_to, unnamed_data_of
from manager.queries.waits import is_irreplaceable
from manager.state.store import Slot, View
from manager.state.store.level import level_of

ORDERED = "pyswarm.ordered"
"""The service's label. Its value is `true` or `false`, in any case."""


def is_ordered(spec: ServiceSpec) -> bool:
    return spec.labels.get(ORDERED, "").lower() == "true" and spec.mode is ServiceMode.REPLICATED


def is_safe(view: View, service: Service) -> bool:
    """Return whether the service's tasks are stopped and replaced as the policy `safe` demands."""
    return safe_release_of(view, service) is not None and level_of(view) >= LEVEL_0_6


def starts_first(view: View, service: Service, is_rollback: bool = False) -> bool:
    """Return whether the service's new tasks start beside the old ones, unless a plan says otherwise."""
    if not asks_to_start_first(view, service, is_rollback) or is_exclusive(view, service):
        return False
    return not why_stateful(view, service, safe_release_of(view, service))


def why_stateful(view: View, service: Service, release: Release | None) -> str:
    """Return why a second task would lack the first one's data; empty if not, or if the file gives an order."""
    if release is None or service.spec.name not in release.options.may_stop_first:
        return ""
    for member in members_of(view, service):
        for data in unnamed_data_of(view, member.id):
            if data.volume.is_written and passes_to(data.volume, member.spec.task):
                return f"its next task needs the data in its unnamed volume at {data.volume.target}"
    settings = settings_of(service.spec)
    # A web server may use the port of a database for something else.
    ports = () if settings.routes else {*(settings.ready.ports or ()), *open_ports_of(view, service)}
    if is_store(service.spec.task.container.image, ports):
        return "it is a database or queue, and two tasks would have different data"
    return ""


def asks_to_start_first(view: View, service: Service, is_rollback: bool = False) -> bool:
    """Return whether the order or the canary settings ask for it, or the label for a switch of a server."""
    config = service.spec.rollback if is_rollback else service.spec.update
    if config is not None and config.order is UpdateOrder.START_FIRST:
        return True
    settings = settings_of(service.spec)
    if settings.canary is not None and not is_rollback:
        return True
    return service.release is not None and settings.updates.switch and listens(view, service)


def is_exclusive(view: View, service: Service) -> bool:
    """Return whether a volume for one writer or a fixed address allows only one task in a slot, whatever the order."""
    if any(network.address for network in service.spec.task.networks):
        return True
    return any(exclusive_volumes(view, member) for member in members_of(view, service))


def planned_order(view: View, service: Service) -> UpdateOrder | None:
    """Return the order that the plan of a release gives the service's update; None if its settings decide."""
    release = safe_release_of(view, service)
    if release is None:
        return None
    member = member_of(release, service)
    if member is None or member.plan is None or not member.plan.method:
        return None
    stops_first = member.plan.method == Method.STOP_FIRST
    has_begun = member.action == Action.KEEP or (service.release is not None and service.release.id == release.id)
    if stops_first and member.plan.lacks_room and has_begun:
        return UpdateOrder.STOP_FIRST  # a revert has no more room
    if not has_mark(release, service) or release.cause is not None:
        return None
    return UpdateOrder.STOP_FIRST if stops_first else UpdateOrder.START_FIRST


def may_run_twice(view: View, service: Service, task: Task) -> bool:
    """Return whether the task's slot may have a second running task on another node."""
    if level_of(view) < LEVEL_0_5 or service.spec.mode is not ServiceMode.REPLICATED or is_ordered(service.spec):
        return False
    if is_irreplaceable(view, task):
        return False
    if any(network.address for network in task.spec.networks) or has_local_data(view, task):
        return False
    return replicas_of(service) > 1 or starts_first(view, service)


def moves_start_first(view: View, service: Service, task: Task) -> bool:
    """Return whether a planned move keeps the task until its replacement runs."""
    return starts_first(view, service) and may_run_twice(view, service, task)


def has_local_data(view: View, task: Task) -> bool:
    """Return whether the task or one of its sidecars has a bound volume, or a path that only its node has."""
    return any(member.volumes or is_only_place(view, member) for member in (task, *tasks_beside(view, task)))


def goes_on_without(view: View, service: Service, slot: Slot, is_rollback: bool) -> bool:
    """Return whether an update or rollback can end although the slot waits for the node with its data.

    Outside a release, the rollback of a service without a quorum waits, as in Swarm.
    """
    is_dispensable = (is_rollback and service.release is not None) or quorum_of(service) > 0
    return is_dispensable and isinstance(slot, int) and absent_volume(view, service, slot) is not None
