"""Rules for changes that stop or move the tasks of a service with data."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.model import Node, PublishMode, Service, ServiceMode, Task, TaskState
from core.settings.hazards import HazardCode
from core.settings.paths import SHARED
from core.settings.routes import is_router
from core.settings.stops import StopReason
from core.settings.volumes import PLACEMENT, Policy
from core.words import pluralize, shortened
from manager.hazards.proposal import Hazard, Proposal, for_services, listed, service_changes, services_named
from manager.rules.bindings import has_order_start_first, size_of, users_of
from manager.rules.conditions import RUNS, condition_of
from manager.rules.data import DataMount, data_mounts, node_with_cache, unbound_data, written_data
from manager.rules.handover import common_ports
from manager.rules.host_ports import NO_FREE_NODE, needs_ports_of_old_tasks
from manager.rules.nodes import hostname_of
from manager.rules.sidecars import is_sidecar, main_of, members_of
from manager.rules.tasks import holds_slot, may_have, replaces_tasks, satisfies
from manager.rules.update_order import has_local_data, starts_first
from manager.state.store import View
from manager.stops.gate import why_must_stay
from manager.stops.guards import Awaited
from manager.storage.volumes import problems

_LONGEST_LIST = 200
"""In bytes."""


def mount_settings(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the problems of new mounts, and of those that get more replicas."""
    for old, new in service_changes(view, proposal):
        has_same_mounts = old is not None and data_mounts(view, old) == data_mounts(view, new)
        if old is None or not has_same_mounts or size_of(view, new) > size_of(view, old):
            yield from (Hazard(HazardCode.SETTINGS, text) for text in problems.of_spec(view, new.spec))


def fewer_replicas(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for old, new in service_changes(view, proposal):
        if old is None or new.spec.mode is not ServiceMode.REPLICATED:
            continue
        size = size_of(view, new)
        if size >= size_of(view, old):
            continue
        if size == 0:
            yield from _stop(view, old, "is scaled to 0")
            yield from _lost_logs(view, old)
            continue
        surplus = [task for task in running_tasks(view, old) if task.slot > size]
        if own := [mount for mount in _served(view, old, surplus) if mount.is_per_slot]:
            yield Hazard(HazardCode.STOPPED, f"{old.spec.name} is scaled to {size}, and {_stops_serving(own)}")
        for mount in unbound_data(view, old):
            if mount.writes and len(mount.hosts) > 1:
                yield Hazard(
                    HazardCode.HIDDEN,
                    f"{mount} has separate data on {_hosts(mount)}. With fewer replicas, {old.spec.name} may no "
                    "longer serve all of it",
                )


def _lost_logs(view: View, service: Service) -> Iterator[Hazard]:
    """Yield a hazard if a service is scaled to 0 while it crashes, since its logs have the cause."""
    has_failed = any(task.status.state is TaskState.FAILED for task in view.tasks_of_service(service.id))
    if has_failed and not running_tasks(view, service):
        name = service.spec.name
        message = f"{name} is scaled to 0, which deletes the logs of its failed tasks. `pyswarm stop` keeps logs"
        yield Hazard(HazardCode.STOPPED, message, service=name)


def removals(view: View, proposal: Proposal) -> Iterator[Hazard]:
    deleted = {command.name for command in proposal.volume_commands}
    for service in services_named(view, proposal.removed):
        if deleted.isdisjoint(mount.name for mount in written_data(view, service)):
            yield from _stop(view, service, "is removed")


def _stop(view: View, service: Service, cause: str) -> Iterator[Hazard]:
    if mounts := _served(view, service, running_tasks(view, service)):
        name = service.spec.name
        yield Hazard(HazardCode.STOPPED, f"{name} {cause}, and {_stops_serving(mounts)}", service=name)


def _stops_serving(mounts: Sequence[DataMount]) -> str:
    places = shortened(", ".join(f"{mount} on {_hosts(mount)}" for mount in mounts), _LONGEST_LIST)
    return f"stops serving {places}. The data stays"


def excluded_homes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if new constraints exclude a node on which the service has data."""
    for old, new in service_changes(view, proposal):
        if old is None or old.spec.task.placement == new.spec.task.placement:
            continue
        for task in running_tasks(view, old):
            node = view.node(task.node_id)
            if node is not None and not satisfies(node, new.spec.task):
                yield from unmet_constraints(view, new, task, node, proposal.is_planned and bool(task.slot))


def unmet_constraints(
    view: View, service: Service, task: Task, node: Node, awaits_successor: bool = False
) -> Iterator[Hazard]:
    """Yield a hazard for the data that a task leaves on a node that does not suit `service`."""
    name = service.spec.name
    code, effect = HazardCode.STOPPED, "stops"
    if awaits_successor:
        code, effect = HazardCode.LEFT_OVER, "runs only until another node can take it"
    for mount in _served(view, service, [task]):
        if mount.is_local:
            yield Hazard(
                code,
                f"{hostname_of(node)} no longer meets the constraints of {name}, so its task there {effect}, but "
                f"{mount} stays there until you move it",
                service=name,
            )


def restarts(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for restarted in restarted_services(view, proposal):
        service = main_of(view, restarted) or restarted
        tasks = running_tasks(view, service)
        updated = replace(service, spec=proposal.specs.get(service.spec.name, service.spec))
        if len(tasks) != 1 or (
            has_order_start_first(view, updated) and not problems.exclusive_after_update(view, updated)
        ):
            continue
        mounts = [mount for mount in _served(view, service, tasks) if not _is_shared(view, mount)]
        if mounts:
            message = f"{service.spec.name} is down while it restarts, because it has only one task on {mounts[0]}"
            yield Hazard(HazardCode.RESTARTED, message, service=restarted.spec.name)


def ports_in_mode_host(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Announce the ports that leave the mode ingress, and an update that cannot start first for such a port."""
    for old, new in service_changes(view, proposal):
        if old is None or not running_tasks(view, old):
            continue
        name = new.spec.name
        in_mesh = [port for port in old.endpoint.ports if port.publish_mode is PublishMode.INGRESS]
        leaving = [port for port, same in common_ports(in_mesh, new.spec) if same.publish_mode is PublishMode.HOST]
        if numbers := {str(port.published_port) for port in leaving}:
            message = (
                f"{name} closes {pluralize(len(numbers), 'port')} {listed(numbers)} on all nodes at once. In mode "
                "host, a node responds again only when it runs a new task"
            )
            yield Hazard(HazardCode.STOPPED, message, service=name)
        updated = replace(new, spec_version=old.spec_version + 1)
        is_update = proposal.deployment is None and not proposal.is_planned  # a release announces its own methods
        if is_update and has_order_start_first(view, new) and needs_ports_of_old_tasks(view, updated):
            yield Hazard(HazardCode.RESTARTED, f"{name} stops each old task first: {NO_FREE_NODE}", service=name)


def _is_shared(view: View, mount: DataMount) -> bool:
    """Return whether several services write to the volume by design, like a web server and its worker."""
    return mount.is_volume and mount.allows_writers and len(users_of(view, mount.name)) > 1


def restarted_services(view: View, proposal: Proposal) -> list[Service]:
    """Return the services whose tasks are replaced.

    The specs of a deployment lack digests and ids, so they cannot be compared. Its client names these services later.
    """
    names = list(proposal.restarted)
    if proposal.deployment is None:
        for old, new in service_changes(view, proposal):
            if old is not None and replaces_tasks(old.spec.task, new.spec.task):
                names.append(new.spec.name)
    return services_named(view, names)


def rebalances(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Say why a rebalance moves no task of a service."""
    for service in services_named(view, proposal.rebalanced):
        for mount in (mount for member in members_of(view, service) for mount in unbound_data(view, member)):
            if mount.is_volume:
                advice = f"If it is a cache, give it the label {PLACEMENT}={Policy.ANY}"
            else:
                advice = f"If each node's own will do, give the service the label {SHARED}={mount.target}"
            message = f"{service.spec.name} stays where it is: on another node, {mount} would lack its data. {advice}"
            yield Hazard(HazardCode.LEFT_OVER, message)


def rebalanced_tasks(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the migrations that a rebalance leaves alone, and the services that are down while their task moves."""
    interrupted = []
    for service in services_named(view, proposal.rebalanced):
        name = service.spec.name
        tasks = running_tasks(view, service)
        waits = filter(None, (why_must_stay(view, task, StopReason.REBALANCE) for task in tasks))
        if job := next((wait for wait in waits if wait.awaited is Awaited.JOB), None):
            yield Hazard(HazardCode.LEFT_OVER, f"{name} stays where it is: {job.text}", service=name)
            continue
        # A task that is still starting may be moved later.
        tasks = tasks or list(filter(holds_slot, view.tasks_of_service(service.id)))
        if len(tasks) == 1 and not proposal.starts_first and _may_move_stop_first(view, service, tasks[0]):
            interrupted.append(name)
    message = (
        f"down for a moment, if the rebalance moves the only task: {listed(interrupted)}. If two tasks may run at the "
        "same time, add --start-first"
    )
    yield from for_services(HazardCode.RESTARTED, message, interrupted)


def _may_move_stop_first(view: View, service: Service, task: Task) -> bool:
    if not task.slot or is_sidecar(service) or is_router(task) or starts_first(view, service):
        return False
    if has_local_data(view, task) or node_with_cache(view, task):
        return False
    if any(unbound_data(view, member) for member in members_of(view, service)):
        return False
    return any(may_have(view, node, service) for node in view.nodes() if node.id != task.node_id)


def running_tasks(view: View, service: Service) -> list[Task]:
    if service.spec.mode.is_job:
        return []
    return [task for task in view.tasks_of_service(service.id) if condition_of(view, task) in RUNS]


def _served(view: View, service: Service, tasks: Sequence[Task]) -> list[DataMount]:
    """Return the data that these tasks of the service and their sidecars write."""
    found = {}
    for member in members_of(view, service):
        for slot in sorted({task.slot or 1 for task in tasks}):
            found.update({mount.name: mount for mount in written_data(view, member, slot)})
    return list(found.values())


def _hosts(mount: DataMount) -> str:
    return shortened(", ".join(mount.hosts), _LONGEST_LIST)
