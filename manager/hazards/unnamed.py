"""Rules for changes after which a service lacks the data of an unnamed volume."""

from collections.abc import Iterator
from itertools import product
from posixpath import normpath

from core.known_software import server_of
from core.model import MountType, Service, ServiceSpec, Task, Volume
from core.settings.hazards import HazardCode, on_unnamed_volume
from core.settings.service import settings_of
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import Policy
from manager.hazards.hidden import LEAVE_DATA
from manager.hazards.proposal import Hazard, Proposal, promotions, service_changes, services_named
from manager.hazards.services import restarted_services, running_tasks
from manager.hazards.writers import is_same_program
from manager.rules.bindings import policy_of, size_of
from manager.rules.mounts import is_at, is_covered, mount_targets, unnamed_volumes
from manager.rules.sidecars import is_sidecar
from manager.state.store import View


def hidden(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a mount or a new name of a service that would start it without the data of an unnamed volume."""
    changes = list(service_changes(view, proposal))
    for old, new in changes:
        for volume in _with_data(view, proposal, new):
            name = volume.spec.name
            if old is not None and is_covered(name, old.spec.task):
                continue
            for mount in new.spec.task.container.mounts:
                if mount.source and is_at(name, mount.target):
                    successor = mount.source if mount.type is MountType.VOLUME else ""
                    hazard = _refusal(volume, f"the new mount of {new.spec.name} at {mount.target} hides", successor)
                    if (view.named(Volume, successor) or Volume()).has_data:
                        caution = f"That sets aside what {successor} has now, so skip it if those are the right files"
                        hazard = hazard._replace(message=f"{hazard.message}. {caution}")
                    yield hazard
    for removed in services_named(view, proposal.removed):
        renamed = (new for old, new in changes if old is None and is_same_program(removed.spec, new.spec))
        for new, volume in product(renamed, _with_data(view, proposal, removed)):
            successor = new.spec.name + volume.spec.name.removeprefix(removed.spec.name)
            yield _refusal(volume, f"{new.spec.name} does not get", successor)


def more_replicas(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a single replica with such data gets others beside it. Refuse this for a database."""
    for old, new in service_changes(view, proposal):
        if old is None or size_of(view, old) > 1 or size_of(view, new) <= 1:
            continue
        container = new.spec.task.container
        server = server_of(container.image, container.command + container.args)
        is_refused = server is not None and bool(server.folders) and not proposal.shares_data
        if any(slot > 1 for slot, _ in unnamed_volumes(view, new)):
            continue  # it has had several replicas before
        for volume in _with_data(view, proposal, new):
            if is_covered(volume.spec.name, new.spec.task):
                continue
            yield Hazard(
                HazardCode.SPLIT,
                f"the further replicas of {new.spec.name} start without the data in volume {volume.spec.name}, and "
                "their clients see other data. Keep a database at one replica; for files, mount a named volume",
                "To continue anyway, add --share-data" if is_refused else "",
                service=new.spec.name,
            )


def _with_data(view: View, proposal: Proposal, service: Service) -> list[Volume]:
    volumes = (volume for _, volume in unnamed_volumes(view, service) if volume.has_data and not volume.removed)
    needed = (volume for volume in volumes if policy_of(view, volume.labels) is not Policy.ANY)
    return [volume for volume in needed if volume.spec.name not in proposal.left_data]


def _refusal(volume: Volume, cause: str, successor: str) -> Hazard:
    """`successor` is the volume that should get the data; empty for a folder."""
    name = volume.spec.name
    advice = "copy it with `pyswarm cp`"
    if successor:
        advice = (
            f"run `pyswarm service scale {volume.service_name}=0` and "
            f"`pyswarm volume adopt {successor} --node {volume.hostname} --copy {name}`"
        )
    message = f"{cause} the data in volume {name}. To keep it, first {advice}"
    return Hazard(HazardCode.HIDDEN, message, LEAVE_DATA.format(name))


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
            paths |= set(map(normpath, declared)) - mount_targets(service.spec.task.container)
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


def _deleted_with(view: View, service: Service, new_spec: ServiceSpec) -> Iterator[Hazard]:
    tasks = [task for task in running_tasks(view, service) if not _keeps_data(task)]
    if not tasks or is_sidecar(service):  # a sidecar may have the volumes of its main task
        return
    name = service.spec.name
    container = tasks[0].status.container
    declared = set(map(normpath, container.image_volumes if container else ()))
    new_targets = mount_targets(new_spec.task.container)
    for path in sorted(declared - new_targets):
        yield Hazard(HazardCode.UNNAMED_VOLUME, on_unnamed_volume(name, path))
    for path in sorted(declared & (new_targets - mount_targets(service.spec.task.container))):
        yield Hazard(
            HazardCode.UNNAMED_VOLUME,
            f"the new mount of {name} at {path} does not get the present data, which is in a volume without a "
            "name and ends with its task",
        )


def _keeps_data(task: Task) -> bool:
    """Return whether the task's node keeps and reports the data of its unnamed volumes."""
    return settings_of(task.spec).has_safe_defaults or any(is_unnamed(claim.name) for claim in task.volumes)
