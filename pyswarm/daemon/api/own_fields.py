"""Keeps the fields that only pyswarm has if a client that does not know them updates a service.

Docker's command reads a spec into its own types and sends it back, so these fields are missing. In the model, they
have the metadata `pyswarm_only`.
"""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from typing import Any

from core.model import Mount, NetworkReference, ServiceSpec


def with_own_fields(spec: ServiceSpec, current: ServiceSpec, network_names: Mapping[str, str]) -> ServiceSpec:
    """Return `spec` with the value from `current` in each marked field that is not set.

    A mount keeps its fields while its type, source and target stay the same. `network_names` maps ids to names, because
    a request can name a network in both ways.
    """
    task = _merge(spec.task, current.task, network_names)
    return spec if task is spec.task else replace(spec, task=task)


def with_no_new_privileges(spec: ServiceSpec, current: ServiceSpec) -> ServiceSpec:
    """Return `spec` with this restriction if `current` has it. Only newer versions of Docker's command know it."""
    container, former = spec.task.container, current.task.container.privileges
    if container.privileges is None or former is None:
        return spec
    privileges = replace(container.privileges, no_new_privileges=former.no_new_privileges)
    return replace(spec, task=replace(spec.task, container=replace(container, privileges=privileges)))


def _merge(new: Any, old: Any, network_names: Mapping[str, str]) -> Any:
    """Return `new`, which is any part of a spec, with the marked fields of `old`."""
    if new == old:
        return new
    if isinstance(old, tuple):
        return _merge_items(new, old, network_names)
    if not is_dataclass(old) or isinstance(old, type):
        return new
    if isinstance(old, Mount):
        new = _with_subpath(new, old)
    base = new or type(old)()
    changes = {}
    for field in fields(old):
        value = getattr(base, field.name)
        former = getattr(old, field.name)
        is_marked = field.metadata.get("pyswarm_only")
        kept = (value or former) if is_marked else _merge(value, former, network_names)
        if kept != value:
            changes[field.name] = kept
    return replace(base, **changes) if changes else new


def _merge_items(
    new: tuple[object, ...], old: tuple[object, ...], network_names: Mapping[str, str]
) -> tuple[object, ...]:
    """Merge each mount or network in `new` with the same one in `old`."""
    known = {_identity(item, network_names): item for item in old if isinstance(item, Mount | NetworkReference)}
    if not known:
        return new
    merged = []
    for item in new:
        former = known.get(_identity(item, network_names))
        merged.append(_merge(item, former, network_names))
    return tuple(merged)


def _identity(item: object, network_names: Mapping[str, str]) -> object:
    match item:
        case Mount():
            return item.type, item.source, item.target
        case NetworkReference():
            return network_names.get(item.network_id, item.network_id)
    return item


def _with_subpath(new: Mount, old: Mount) -> Mount:
    """Keep the subpath of a project's mount, which would otherwise become the whole volume.

    Docker's clients before version 26 drop this field too.
    """
    if old.project_path and not new.project_path and old.volume and new.volume:
        subpath = new.volume.subpath or old.volume.subpath
        return replace(new, volume=replace(new.volume, subpath=subpath))
    return new
