"""Finds the mounts of a service that hold data: volumes, and paths on the nodes."""

from dataclasses import replace
from typing import NamedTuple

from core.model import (
    ContainerSpec,
    HostPath,
    Mount,
    MountType,
    Node,
    NodeVolumes,
    Service,
    Task,
    UnnamedVolume,
    Volume,
    VolumeCopy,
)
from core.settings.paths import is_data, shared_targets
from core.settings.socket_mounts import normal_path
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import Policy, Sharing, settings_of
from manager.rules.bindings import policy_of, present, size_of, slots_using, users_of
from manager.rules.mounts import Mounted, mounted_by, unnamed_volumes, volumes_of_slot
from manager.rules.nodes import hostname_of, is_usable
from manager.rules.sidecars import main_of, members_of
from manager.state.store import View


class DataMount(NamedTuple):
    name: str
    """A volume's name, or an absolute path."""
    target: str
    """Empty for an unnamed volume, whose name has the path."""
    writes: bool
    hosts: tuple[str, ...]
    """The nodes that are known to have data in it."""
    has_home: bool
    is_local: bool
    """False if several nodes see the same data, as with NFS."""
    allows_writers: bool
    """Whether the user allows several writers."""
    is_cache: bool = False
    """Whether the user has declared that tasks may start without the data."""
    is_per_slot: bool = False
    subpath: str = ""

    @property
    def is_volume(self) -> bool:
        return not self.name.startswith("/")

    def __str__(self) -> str:
        return f"volume {self.name}" if self.is_volume else f"folder {self.name}"


class UnnamedData(NamedTuple):
    node: Node
    volume: UnnamedVolume
    copy: VolumeCopy | None = None
    """Set if no task uses the data."""


def data_mounts(view: View, service: Service, slot: int = 1) -> list[DataMount]:
    found = []
    for mount in service.spec.task.container.mounts:
        if mount.type is MountType.VOLUME:
            if volume := _volume(view, service, slot, mount):
                found.append(volume)
        elif mount.type is MountType.BIND and not mount.files and is_data(mount.source):
            found.append(_path(view, service, mount))
    if unnamed_volumes(view, service):
        unnamed = (mounted for mounted in volumes_of_slot(view, service, slot) if is_unnamed(mounted.name))
        found += (_data_mount(view, mounted, Mount()) for mounted in unnamed)
    return found


def reported_unnamed(view: View, service_id: str) -> list[UnnamedData]:
    """Return the service's unnamed volumes that nodes report: those in use, and then the copies, newest first."""
    used: list[UnnamedData] = []
    left: list[UnnamedData] = []
    for node in view.find(Node, "unnamed", service_id):
        report = node.volumes or NodeVolumes()
        used += (UnnamedData(node, volume) for volume in report.unnamed)
        left += (UnnamedData(node, copy.unnamed, copy) for copy in report.copies if copy.unnamed)
    left.sort(key=lambda data: data.copy.at if data.copy else 0, reverse=True)
    return [data for data in (*used, *left) if data.volume.service_id == service_id]


def node_with_cache(view: View, task: Task) -> str:
    """Return the id of a usable node on which a single replica has files in an unnamed volume, or an empty string."""
    found = reported_unnamed(view, task.service_id)
    service = view.service(task.service_id) if found else None
    if service is None or size_of(view, service) > 1:
        return ""
    return next((data.node.id for data in found if data.volume.slot == task.slot and is_usable(data.node)), "")


def written_data(view: View, service: Service, slot: int = 1) -> list[DataMount]:
    """Return the writable mounts that have data, without caches."""
    return [mount for mount in data_mounts(view, service, slot) if mount.writes and mount.hosts and not mount.is_cache]


def written_with(view: View, name: str) -> list[DataMount]:
    """Return all data of the tasks that write to the volume, and of their groups."""
    found = []
    for service, slot, mounted in slots_using(view, name):
        if not mounted.is_read_only:
            for member in members_of(view, main_of(view, service) or service):
                found += written_data(view, member, slot)
    return found


def unbound_data(view: View, service: Service) -> list[DataMount]:
    """Return the mounts in which a task finds other data after a move to another node."""
    local = (mount for mount in data_mounts(view, service) if mount.is_local and not (mount.has_home or mount.is_cache))
    # A read-only path usually has settings or code, which are the same on each node.
    return [mount for mount in local if mount.writes or mount.is_volume]


def abandoned_volumes(view: View, service: Service) -> list[Volume]:
    """Return the volumes with data that a service of this name has written, and that no service mounts any more."""
    former = view.find(Volume, "service", service.spec.name)
    unused = (item for item in former if item.has_data and not item.removed and not users_of(view, item.spec.name))
    return sorted(unused, key=lambda volume: volume.spec.name)


def _volume(view: View, service: Service, slot: int, mount: Mount) -> DataMount | None:
    """Return the mount's volume; None if it has no name, or if its name depends on the node or the task."""
    found = mounted_by(service, slot, replace(service.spec.task, container=ContainerSpec(mounts=(mount,))))
    return _data_mount(view, found[0], mount) if found else None


def _data_mount(view: View, mounted: Mounted, mount: Mount) -> DataMount:
    volume = view.named(Volume, mounted.name)
    copies = present(view, mounted.name)
    hosts = sorted(hostname_of(node) for node, _ in copies)
    labels = mounted.labels
    if volume is not None:
        hosts = [volume.hostname] if volume.has_data and volume.hostname else []
        labels = {**(labels or volume.mount_labels), **volume.spec.labels}
    return DataMount(
        mounted.name,
        mount.target and normal_path(mount.target),
        writes=not mount.read_only,
        hosts=tuple(hosts),
        has_home=volume is not None,
        is_local=mounted.options == "" and not any(local.options for _, local in copies),
        allows_writers=settings_of(labels).sharing is Sharing.ALL,
        is_cache=policy_of(view, labels) is Policy.ANY,
        is_per_slot=mounted.is_per_slot,
        subpath=mount.volume.subpath if mount.volume else "",
    )


def _path(view: View, service: Service, mount: Mount) -> DataMount:
    name = normal_path(mount.source)
    target = normal_path(mount.target)
    stored = view.named(HostPath, name) or HostPath()
    is_shared = target in shared_targets(service.spec.labels)
    return DataMount(
        name,
        target,
        writes=not mount.read_only,
        hosts=(stored.hostname,) if stored.is_home else (),
        has_home=stored.is_home,
        is_local=not (is_shared or stored.state.is_network),
        allows_writers=is_shared,
    )
