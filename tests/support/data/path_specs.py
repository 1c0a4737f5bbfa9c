"""Specs of services with bind mounts."""

from dataclasses import replace

from core.model import Mount, MountType, Placement, ServiceMode, ServiceSpec
from core.settings.paths import PREFIX
from tests.support.memory.small_cluster import spec

PROJECT = "project,create,node=b"


def mounting(
    *sources: str,
    replicas: int | None = 1,
    options: str | None = PROJECT,
    read_only: bool = False,
    name: str = "db",
    on: str = "",
    mode: ServiceMode = ServiceMode.REPLICATED,
) -> ServiceSpec:
    """`options` is the value of the paths' labels; None for no labels. `on` is a constraint."""
    placement = Placement(constraints=(on,)) if on else None
    plain = spec(replicas if mode is ServiceMode.REPLICATED else None, name=name, mode=mode, placement=placement)
    mounts = tuple(Mount(MountType.BIND, source, f"/in{source}", read_only) for source in sources)
    task = replace(plain.task, container=replace(plain.task.container, mounts=mounts))
    return replace(plain, task=task, labels={} if options is None else {PREFIX + key: options for key in sources})
