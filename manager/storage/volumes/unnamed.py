"""Keeps a slot on the node that has the data of its unnamed volumes, and reports such data."""

from collections.abc import Iterator
from posixpath import normpath

from core.model import Availability, MountType, Node, NodeState, Service, Silence, Task, TaskState
from core.settings.labels import STACK
from core.settings.volumes import is_name, path_as_name
from core.units import format_size
from core.versions import FORMER_AVAILABILITY
from manager.queries.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.queries.nodes import hostname_of, is_usable
from manager.queries.tasks import is_live
from manager.queries.unnamed import UnnamedData, data_for, unnamed_data_on, used_data_of
from manager.scheduler.bound import Destination
from manager.state.store import View
from manager.storage.volumes.advice import age_of, time_of
from manager.storage.volumes.placement import WAITS


def destination(view: View, task: Task) -> Destination:
    """Return the node with the task's data, or a wait for it. A drained or lost node is given up."""
    data = None if task.node_id else data_for(view, task)
    if data is None:
        return Destination()
    node, target = data.node, data.volume.target
    if node.status.state is NodeState.DOWN and node.status.silence is Silence.NONE:
        return Destination()
    if node.spec.availability is Availability.DRAIN:
        is_temporary = FORMER_AVAILABILITY in node.spec.labels
        return Destination(reason=wait_for(node, target, "is being upgraded")) if is_temporary else Destination()
    if node.spec.availability is Availability.PAUSE:
        return Destination(reason=wait_for(node, target, "is paused. Activate it, or drain it to give up the data"))
    if node.status.state is not NodeState.READY:
        return Destination(reason=wait_for(node, target, "may return"))
    return Destination(node.id, may_leave=True, unnamed_target=target)


def wait_for(node: Node, target: str, state: str) -> str:
    return f"{WAITS}its unnamed volume at {target} is on {hostname_of(node)}, which {state}"


def of_used_data(view: View, service: Service) -> Iterator[Finding]:
    """Yield a finding for each path at which the service's tasks have written to an unnamed volume."""
    for target in sorted({data.volume.target for data in used_data_of(view, service.id) if data.volume.is_written}):
        message = f"the data in {target} is in a volume without a name, so it has no backups and cannot move"
        for mount in service.spec.task.container.mounts:
            if mount.type is MountType.VOLUME and mount.source and target.startswith(f"{mount.target.rstrip('/')}/"):
                message += f". Volume {mount.source} at {mount.target} does not contain it"
        remedy = "give it a name, as docs/reference/volumes.md#unnamed-volumes shows; for a cache, mount a tmpfs"
        yield Finding(Code.UNNAMED_VOLUME, Severity.WARNING, message, remedy)


def of_left_data(view: View, now: int) -> Iterator[Finding]:
    """Yield a finding for each volume that a task has left, and that no starting task is about to get."""
    for data in (data for node in view.nodes() for data in unnamed_data_on(node)):
        node, volume, copy = data
        if copy is None or _is_awaited(view, data):
            continue
        service = view.service(volume.service_id)
        host = hostname_of(node)
        place = f"--node {host} --copy {copy.id}"
        size = f" ({format_size(copy.size)})" if copy.size else ""
        when = f"at {time_of(copy.expires_at)}, or" if copy.expires_at else "only"
        message = (
            f"{volume.service_name} left its data in {volume.target}{size} behind {age_of(now - copy.at)} ago. {host} "
            f"deletes it {when} with `pyswarm volume rm {copy.name} {place}`"
        )
        name, remedy = _way_to_keep(service, data)
        yield Finding(
            Code.UNNAMED_VOLUME,
            Severity.WARNING if service else Severity.NOTE,
            message,
            remedy,
            command=f"pyswarm volume adopt {name} {place}",
            subject=Subject(SubjectKind.VOLUME, copy.name),
            services=(volume.service_name,) if service else (),
        )


def _is_awaited(view: View, data: UnnamedData) -> bool:
    tasks = view.tasks_of_slot(data.volume.service_id, data.volume.slot or data.node.id)
    starting = (task for task in tasks if is_live(task) and task.status.state < TaskState.RUNNING)
    return any(data_for(view, task) == data for task in starting)


def _way_to_keep(service: Service | None, data: UnnamedData) -> tuple[str, str]:
    """Return a name for the data, and the steps that give it back to the service."""
    target = data.volume.target
    first = "" if is_usable(data.node) else f"make {hostname_of(data.node)} ready and active. Then "
    for mount in service.spec.task.container.mounts if service else ():
        if normpath(mount.target) == target and mount.type is MountType.VOLUME and is_name(mount.source):
            return mount.source, f"to use it INSTEAD of the present data, which is then set aside, {first}run"
    name = f"{data.volume.service_name}-{path_as_name(target)}"
    if service is None:
        return name, f"to keep it, {first}give it a name"
    key = name.removeprefix(f"{service.spec.labels.get(STACK)}_")
    return (
        name,
        f"to keep it, {first}give it a name with this command, and then deploy with the named volume `{key}:{target}`",
    )
