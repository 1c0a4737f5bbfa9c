"""Rules for changes after which a service lacks the data of an unnamed volume."""

from collections.abc import Iterator
from dataclasses import replace
from posixpath import normpath

from core.model import MountType, Service, ServiceSpec, Task
from core.settings.hazards import HazardCode, on_unnamed_volume
from core.settings.service import settings_of
from manager.hazards.departures import reasons_to_leave
from manager.hazards.proposal import Hazard, Proposal, promotions, service_changes, services_named
from manager.hazards.services import mount_targets, restarted_services, running_tasks
from manager.rules.nodes import hostname_of
from manager.rules.sidecars import is_sidecar, tasks_beside
from manager.rules.tasks import replicas_of, satisfies
from manager.rules.unnamed import UnnamedData, is_hidden_by, passes_to, used_data_of
from manager.rules.update_order import starts_first
from manager.state.store import View


def left_by_services(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each written volume that no next task gets."""
    for service in services_named(view, proposal.removed):
        yield from (_left(data, "it is removed") for data in used_data_of(view, service.id))
    for old, new in service_changes(view, proposal):
        if old is not None and replicas_of(new) < replicas_of(old):
            surplus = (data for data in used_data_of(view, old.id) if data.volume.slot > replicas_of(new))
            yield from (_left(data, "it is scaled down") for data in surplus)
    for service, spec in _replaced(view, proposal):
        for data in used_data_of(view, service.id):
            if cause := _why_not_passed_on(view, proposal, data, replace(service, spec=spec)):
                yield _left(data, cause)


def left_on_node(view: View, proposal: Proposal) -> Iterator[Hazard]:
    node = proposal.updated_node
    if node is None:
        return
    for task, _ in reasons_to_leave(view, node):
        for member in (task, *tasks_beside(view, task)):
            there = (data for data in used_data_of(view, member.service_id) if data.node.id == node.id)
            yield from (_left(data, "its task has to leave the node") for data in there)


def deleted(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each volume of an image that is deleted with a task, as in Swarm."""
    stopped = [name for name, spec in proposal.specs.items() if spec.replicas == 0]
    for service in services_named(view, [*proposal.removed, *stopped]):
        yield from _deleted_with(view, service, proposal.specs.get(service.spec.name, service.spec))
    for service, spec in _replaced(view, proposal):
        yield from _deleted_with(view, service, spec)
    for service in services_named(view, proposal.stopped):
        yield from _deleted_by_stop(view, service)


def _deleted_by_stop(view: View, service: Service) -> Iterator[Hazard]:
    """Yield a refusal if the service's tasks would lose data, which `stop` promises to keep."""
    paths: set[str] = set()
    for task in running_tasks(view, service):
        if not _keeps_data(task) and task.job_iteration is None:
            declared = task.status.container.image_volumes if task.status.container else ()
            paths |= set(map(normpath, declared)) - mount_targets(service)
            volumes = (mount for mount in task.spec.container.mounts if mount.type is MountType.VOLUME)
            paths |= {mount.target for mount in volumes if not (mount.source or mount.read_only)}
    if paths and not is_sidecar(service):
        name = service.spec.name
        message = f"a stop would delete the data of {name} in {', '.join(sorted(paths))}, whose volume has no name"
        advice = (
            f"Save it with `pyswarm cp`, and mount a named volume. To lose it, run `pyswarm service scale {name}=0`"
        )
        yield Hazard(HazardCode.UNNAMED_VOLUME, message, refusal=advice)


def _replaced(view: View, proposal: Proposal) -> Iterator[tuple[Service, ServiceSpec]]:
    """Yield the services whose tasks are replaced, each with its new spec."""
    for service in restarted_services(view, proposal):
        yield service, proposal.specs.get(service.spec.name, service.spec)
    for old, new in promotions(view, proposal):
        yield old, new.spec


def _why_not_passed_on(view: View, proposal: Proposal, data: UnnamedData, service: Service) -> str:
    spec = service.spec.task
    if is_hidden_by(data.volume, spec):
        return "it gets another mount there"
    if not passes_to(data.volume, spec):
        return "its new image brings its own files there"
    if not satisfies(data.node, spec):
        return "its constraints exclude the node"
    if not settings_of(service.spec).has_safe_defaults:
        return "its policy is not `safe`"
    overlaps = starts_first(view, service)
    if proposal.overlapping is not None:
        overlaps = service.spec.name in proposal.overlapping
    return "its new task starts first" if overlaps else ""


def _left(data: UnnamedData, cause: str) -> Hazard:
    volume = data.volume
    what = "the data of" if volume.is_written else "what it saves at its stop in"
    message = (
        f"{volume.service_name} leaves {what} its unnamed volume at {volume.target} behind, because {cause}. "
        f"{hostname_of(data.node)} keeps it for a week, and `pyswarm explain --all` then shows how to give it a name"
    )
    return Hazard(HazardCode.UNNAMED_VOLUME, message, service=volume.service_name)


def _deleted_with(view: View, service: Service, new_spec: ServiceSpec) -> Iterator[Hazard]:
    tasks = [task for task in running_tasks(view, service) if not _keeps_data(task)]
    if not tasks or is_sidecar(service):  # a sidecar may have the volumes of its main task
        return
    name = service.spec.name
    container = tasks[0].status.container
    declared = set(map(normpath, container.image_volumes if container else ()))
    new_targets = mount_targets(Service(spec=new_spec))
    for path in sorted(declared - new_targets):
        yield Hazard(HazardCode.UNNAMED_VOLUME, on_unnamed_volume(name, path))
    for path in sorted(declared & (new_targets - mount_targets(service))):
        yield Hazard(
            HazardCode.UNNAMED_VOLUME,
            f"the new mount of {name} at {path} does not get the present data, which is in a volume without a "
            "name and ends with its task",
        )


def _keeps_data(task: Task) -> bool:
    """Return whether the task's node keeps and reports the data of its unnamed volumes."""
    return settings_of(task.spec).has_safe_defaults
