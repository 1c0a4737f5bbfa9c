"""Combines what a main task and its sidecars need, so that the scheduler can choose one node for all of them."""

from collections import Counter
from collections.abc import Sequence
from functools import reduce

from core.model import Platform, Task, TaskState
from core.units import format_size
from core.words import pluralize
from manager.rules.sidecars import tasks_beside
from manager.scheduler.requirements import Requirements
from manager.state.store import View

_NO_PLATFORM = Platform("none", "none")
"""Stands for images that have no platform in common."""


def unplaced_sidecars(view: View, task: Task) -> list[Task]:
    """Return the sidecars that must get their node together with the main task."""
    beside = tasks_beside(view, task)
    return [
        other
        for other in beside
        if other.status.state < TaskState.ASSIGNED and other.desired_state < TaskState.SHUTDOWN
    ]


def joint_requirements(members: Sequence[Requirements]) -> Requirements:
    """Return the requirements of a group. The main task's come first."""
    return reduce(_add, members)


def describe_group(members: Sequence[Task], wanted: Requirements) -> str:
    """Return a text such as `web and proxy need one node, and together reserve 2 CPUs`."""
    cpus = wanted.nano_cpus / 10**9
    sums = [
        *([f"{cpus:g} {pluralize(cpus, 'CPU')}"] if cpus else []),
        *([f"{format_size(wanted.memory_bytes)} of memory"] if wanted.memory_bytes else []),
        *(f"{number} {kind}" for kind, number in wanted.generic),
    ]
    names = " and ".join(task.service_name for task in members)
    return f"{names} need one node" + (f", and together reserve {' and '.join(sums)}" if sums else "")


def _add(one: Requirements, other: Requirements) -> Requirements:
    generic = Counter(dict(one.generic))
    generic.update(dict(other.generic))  # unlike `+`, this keeps reservations of 0
    return one._replace(
        nano_cpus=one.nano_cpus + other.nano_cpus,
        memory_bytes=one.memory_bytes + other.memory_bytes,
        generic=tuple(sorted(generic.items())),
        plugins=_union(one.plugins, other.plugins),
        constraints=_union(one.constraints, other.constraints),
        platforms=_common(one.platforms, other.platforms),
        image_platforms=_common(one.image_platforms, other.image_platforms),
        host_ports=_union(one.host_ports, other.host_ports),
        engine_needs=_union(one.engine_needs, other.engine_needs),
        engine_features=_union(one.engine_features, other.engine_features),
        network_features=_union(one.network_features, other.network_features),
    )


def _union[T](one: tuple[T, ...], other: tuple[T, ...]) -> tuple[T, ...]:
    return tuple(dict.fromkeys((*one, *other)))


def _common(ones: tuple[Platform, ...], others: tuple[Platform, ...]) -> tuple[Platform, ...]:
    """Return the platforms that both lists allow. An empty list or field allows all."""
    if not (ones and others):
        return ones or others
    common = (
        Platform(one.architecture or other.architecture, one.os or other.os)
        for one in ones
        for other in others
        if len({one.architecture, other.architecture} - {""}) < 2 and len({one.os, other.os} - {""}) < 2
    )
    return tuple(dict.fromkeys(common)) or (_NO_PLATFORM,)
