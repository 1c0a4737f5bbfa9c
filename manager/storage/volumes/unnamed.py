"""Keeps a slot on the node that has the data of its unnamed volumes, and reports such data."""

from collections.abc import Iterator
from pathlib import PurePosixPath

from core.model import Availability, MountType, Node, NodeState, Service, Silence, Task, TaskState
from core.settings.volumes import is_name
from core.versions import FORMER_AVAILABILITY
from manager.queries.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.queries.nodes import hostname_of
from manager.queries.tasks import is_live
from manager.queries.unnamed import UnnamedData, data_for, unnamed_data_on, used_data_of
from manager.scheduler.bound import Destination
from manager.state.store import View
from manager.storage.volumes.advice import time_of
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
    for target in sorted({data.volume.target for data in used_data_of(view, service.id)}):
        message = f"the data in {target} is in a volume without a name, so it has no backups and cannot move"
        for mount in service.spec.task.container.mounts:
            if mount.type is MountType.VOLUME and mount.source and target.startswith(f"{mount.target.rstrip('/')}/"):
                message += f". Volume {mount.source} at {mount.target} does not contain it"
        remedy = "give it a name, as docs/reference/volumes.md#unnamed-volumes shows; for a cache, mount a tmpfs"
        yield Finding(Code.UNNAMED_VOLUME, Severity.WARNING, message, remedy)


def of_left_data(view: View) -> Iterator[Finding]:
    """Yield a finding for each volume that a task has left, and that no starting task is about to get."""
    for data in (data for node in view.nodes() for data in unnamed_data_on(node)):
        node, volume, copy = data
        if copy is None or _is_awaited(view, data):
            continue
        service = view.service(volume.service_id)
        host = hostname_of(node)
        yield Finding(
            Code.UNNAMED_VOLUME,
            Severity.WARNING if service else Severity.NOTE,
            f"{volume.service_name} has left its data in {volume.target} behind; {host} deletes it at "
            f"{time_of(copy.expires_at)}",
            f"to delete it now, run `pyswarm volume rm {copy.name} --node {host} --copy {copy.id}`. To keep it, make "
            "it a named volume",
            command=f"pyswarm volume adopt {_suggested_name(service, volume.target)} --node {host} --copy {copy.id}",
            subject=Subject(SubjectKind.VOLUME, copy.name),
            services=(volume.service_name,) if service else (),
        )


def _is_awaited(view: View, data: UnnamedData) -> bool:
    tasks = view.tasks_of_slot(data.volume.service_id, data.volume.slot or data.node.id)
    starting = (task for task in tasks if is_live(task) and task.status.state < TaskState.RUNNING)
    return any(data_for(view, task) == data for task in starting)


def _suggested_name(service: Service | None, target: str) -> str:
    """Return the volume that the service now mounts at the path, or else a placeholder."""
    mounts = service.spec.task.container.mounts if service else ()
    there = (mount for mount in mounts if PurePosixPath(mount.target) == PurePosixPath(target))
    return next((mount.source for mount in there if mount.type is MountType.VOLUME and is_name(mount.source)), "NAME")
