"""Reports the data in unnamed volumes."""

from collections.abc import Iterator
from posixpath import normpath

from core.model import MountType, Service, TaskState, VolumeCopy
from core.settings.labels import STACK
from core.settings.volumes import is_name, path_as_name
from core.units import format_size
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.rules.nodes import hostname_of, is_usable
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_live
from manager.rules.unnamed import UnnamedData, data_for, unnamed_data_on, used_data_of
from manager.state.store import View
from manager.storage.volumes.advice import age_of, time_of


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
    for node in view.nodes():
        for data in unnamed_data_on(node):
            if data.copy is not None and not _is_awaited(view, data):
                yield _left_behind(view, data, data.copy, now)


def _left_behind(view: View, data: UnnamedData, copy: VolumeCopy, now: int) -> Finding:
    volume = data.volume
    service = view.service(volume.service_id)
    host = hostname_of(data.node)
    place = f"--node {host} --copy {copy.id}"
    size = f" ({format_size(copy.size)})" if copy.size else ""
    when = f"at {time_of(copy.expires_at)}, or" if copy.expires_at else "only"
    message = (
        f"{volume.service_name} left its data in {volume.target}{size} behind {age_of(now - copy.at)} ago. {host} "
        f"deletes it {when} with `pyswarm volume rm {copy.name} {place}`"
    )
    name, remedy = _way_to_keep(service, data)
    return Finding(
        Code.UNNAMED_VOLUME,
        Severity.WARNING if service else Severity.NOTE,
        message,
        remedy,
        command=f"pyswarm volume adopt {name} {place}",
        subject=Subject(SubjectKind.VOLUME, copy.name),
        services=(volume.service_name,) if service else (),
    )


def _is_awaited(view: View, data: UnnamedData) -> bool:
    service = view.service(data.volume.service_id)
    if service is not None and is_stopped(view, service) and data.copy is not None and not data.copy.expires_at:
        return True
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
