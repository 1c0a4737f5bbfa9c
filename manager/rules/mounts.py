"""Finds the named volumes that a slot of a service mounts."""

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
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
    VolumeOptions,
)
from core.settings.task_template import expand, has_templates
from core.settings.volumes import is_name, options_digest
from manager.rules.tasks import iteration_of

_BUDGET = 64 << 10
"""The number of characters that the templates of a mount may read and produce."""
_NO_OPTIONS = VolumeOptions()


class Mounted(NamedTuple):
    """A named volume in a slot's spec, with templates expanded."""

    name: str
    labels: Mapping[str, str]
    is_read_only: bool
    is_per_slot: bool
    """Whether each slot has another name."""
    options: str | None
    """The result of `core.settings.volumes.options_digest`; None if the options differ between tasks."""


def has_named_volumes(spec: TaskSpec) -> bool:
    return any(mount.type is MountType.VOLUME and mount.source for mount in spec.container.mounts)


def mounted_by(service: Service, slot: int, spec: TaskSpec | None = None) -> list[Mounted]:
    """Return the slot's volumes, each once. `spec` defaults to the service's present spec.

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
