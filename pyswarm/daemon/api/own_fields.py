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

    def identity(item: object) -> object:
        match item:
            case Mount():
                return item.type, item.source, item.target
            case NetworkReference():
                return network_names.get(item.network_id, item.network_id)
        return item

    def merged(new: Any, old: Any) -> Any:
        if new == old:
            return new
        if isinstance(old, tuple):
            known = {identity(item): item for item in old if isinstance(item, Mount | NetworkReference)}
            return tuple(merged(item, known.get(identity(item))) for item in new) if known else new
        if not is_dataclass(old) or isinstance(old, type):
            return new
        if isinstance(old, Mount) and old.project_path and not new.project_path and old.volume and new.volume:
            # Docker's clients before version 26 also drop this field. The mount would become the whole volume.
            new = replace(new, volume=replace(new.volume, subpath=new.volume.subpath or old.volume.subpath))
        base = new or type(old)()
        values = {}
        for field in fields(old):
            value, former = getattr(base, field.name), getattr(old, field.name)
            kept = (value or former) if field.metadata.get("pyswarm_only") else merged(value, former)
            if kept != value:
                values[field.name] = kept
        return replace(base, **values) if values else new

    task = merged(spec.task, current.task)
    return spec if task is spec.task else replace(spec, task=task)


def with_no_new_privileges(spec: ServiceSpec, current: ServiceSpec) -> ServiceSpec:
    """Return `spec` with this restriction if `current` has it. Only newer versions of Docker's command know it."""
    container, former = spec.task.container, current.task.container.privileges
    if container.privileges is None or former is None:
        return spec
    privileges = replace(container.privileges, no_new_privileges=former.no_new_privileges)
    return replace(spec, task=replace(spec.task, container=replace(container, privileges=privileges)))
