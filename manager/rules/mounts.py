"""Finds the volumes that a slot of a service mounts."""

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from posixpath import normpath
from typing import NamedTuple

from core.gotemplate import Budget, TemplateError
from core.model import (
    ContainerSpec,
    Mount,
    MountType,
    NodeDescription,
    Platform,
    Service,
    Task,
    TaskSpec,
    Volume,
    VolumeOptions,
)
from core.settings.labels import STACK
from core.settings.socket_mounts import normal_path
from core.settings.task_template import expand, has_templates
from core.settings.unnamed_volumes import owner_of, unnamed_name
from core.settings.volumes import is_name, options_digest
from manager.rules.tasks import iteration_of
from manager.state.store import View

_BUDGET = 64 << 10
"""The number of characters that the templates of a mount may read and produce."""
_NO_OPTIONS = VolumeOptions()


class Mounted(NamedTuple):
    """A slot's volume, with templates expanded."""

    name: str
    labels: Mapping[str, str]
    is_read_only: bool
    is_per_slot: bool
    """Whether each slot has another name."""
    options: str | None
    """The result of `core.settings.volumes.options_digest`; None if the options differ between tasks."""


def has_named_volumes(spec: TaskSpec) -> bool:
    return any(mount.type is MountType.VOLUME and mount.source for mount in spec.container.mounts)


def may_have_volumes(view: View, task: Task) -> bool:
    return has_named_volumes(task.spec) or bool(view.find(Volume, "unnamed", task.service_name))


def unnamed_volumes(view: View, service: Service) -> list[tuple[int, Volume]]:
    """Return the slots and the unnamed volumes that have got a home. They outlast the service, like named ones."""
    volumes = sorted(view.find(Volume, "unnamed", service.spec.name), key=lambda volume: volume.spec.name)
    return [(owner.slot, volume) for volume in volumes if (owner := owner_of(volume.spec.name))]


def volumes_of_slot(view: View, service: Service, slot: int, spec: TaskSpec | None = None) -> list[Mounted]:
    """Return the result of `mounted_by`, and the slot's unnamed volumes that have a home."""
    found = mounted_by(service, slot, spec)
    for own_slot, volume in unnamed_volumes(view, service):
        name = volume.spec.name
        if own_slot == slot and not is_covered(name, spec or service.spec.task):
            found.append(Mounted(name, unnamed_labels(service), is_read_only=False, is_per_slot=True, options=""))
    return found


def unnamed_labels(service: Service) -> dict[str, str]:
    """Return the labels of the service's unnamed volumes, by which its stack owns them."""
    return {key: value for key, value in service.spec.labels.items() if key == STACK}


def is_covered(name: str, spec: TaskSpec) -> bool:
    """Return whether the spec mounts something else at the path of this unnamed volume."""
    container = spec.container
    targets = [mount.target for mount in container.mounts if not _is_plain_unnamed(mount)]
    if container.run_options is not None:
        targets += [text.partition(":")[0] for text in container.run_options.tmpfs]
    return any(is_at(name, target) for target in targets)


def _is_plain_unnamed(mount: Mount) -> bool:
    options = mount.volume or _NO_OPTIONS
    is_local = not options_digest(options.driver, options.driver_options)
    return mount.type is MountType.VOLUME and not mount.source and is_local


def is_at(name: str, target: str) -> bool:
    """Return whether the name is that of an unnamed volume at this path."""
    owner = owner_of(name)
    return owner is not None and name == unnamed_name(*owner, normal_path(target))


def mounted_by(service: Service, slot: int, spec: TaskSpec | None = None) -> list[Mounted]:
    """Return the slot's named volumes, each once. `spec` defaults to the service's present spec.

    Volumes whose names depend on the node or on the task's id are left out.
    """
    found: dict[str, Mounted] = {}
    for mount in (spec or service.spec.task).container.mounts:
        if mount.type is not MountType.VOLUME or not mount.source:
            continue
        if has_templates(ContainerSpec(mounts=(mount,))):
            mounted = _expanded(_Key(service, mount, slot))
        else:
            mounted = _mounted(mount, mount, mount)
        if mounted is not None and (mounted.name not in found or not mounted.is_read_only):
            found[mounted.name] = mounted
    return list(found.values())


def _mounted(mount: Mount, of_other_task: Mount, of_other_slot: Mount) -> Mounted | None:
    if mount.source != of_other_task.source or not is_name(mount.source):
        return None
    options, other = mount.volume or _NO_OPTIONS, of_other_task.volume or _NO_OPTIONS
    is_fixed = options.driver_options == other.driver_options
    return Mounted(
        name=mount.source,
        labels={key: value for key, value in options.labels.items() if other.labels[key] == value},
        is_read_only=mount.read_only,
        is_per_slot=mount.source != of_other_slot.source,
        options=options_digest(options.driver, options.driver_options) if is_fixed else None,
    )


class _Key:
    """A cache key for `_expanded`. It compares the specs by identity, because they cannot be hashed."""

    def __init__(self, service: Service, mount: Mount, slot: int) -> None:
        self.service, self.mount, self.slot = service, mount, slot
        self._key = (service.id, id(service.spec), id(mount), slot)

    def __hash__(self) -> int:
        return hash(self._key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Key) and self._key == other._key


@lru_cache(maxsize=8192)
def _expanded(key: _Key) -> Mounted | None:
    service = key.service
    spec = TaskSpec(ContainerSpec(mounts=(replace(key.mount, target=""),)), service_labels=service.spec.labels)

    def mount_of(example: str, slot: int) -> Mount:
        task = Task(
            id=example,
            service_id=service.id,
            service_name=service.spec.name,
            slot=slot,
            node_id=example,
            spec=spec,
            job_iteration=iteration_of(service),
        )
        node = NodeDescription(example, Platform(example, "linux"))
        return expand(task, node, Budget(_BUDGET)).spec.container.mounts[0]

    try:
        return _mounted(mount_of("a", key.slot), mount_of("b", key.slot), mount_of("a", key.slot + 1))
    except TemplateError:
        return None  # the task's node reports the error


def mount_targets(container: ContainerSpec) -> set[str]:
    targets = [mount.target for mount in container.mounts]
    if container.run_options is not None:
        targets += [text.partition(":")[0] for text in container.run_options.tmpfs]
    return set(map(normpath, targets))
