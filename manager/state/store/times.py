"""Moves the stored times when the leader's clock steps, so that all ages and waits stay the same."""

from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from functools import cache
from typing import Any, NamedTuple, get_args, get_type_hints

from core.model import (
    Cluster,
    ClusterTime,
    CronRun,
    DataLeft,
    FailureStreak,
    Image,
    JobStatus,
    Meta,
    Node,
    NodeStatus,
    Notifier,
    Rebalance,
    Release,
    Task,
    UpdateStatus,
    Volume,
    VolumeRuns,
    VolumeTransfer,
)
from core.model.autoscale import AutoscaleStep
from core.model.backups import BackupCheck
from core.model.notifiers import Alert
from core.model.releases import Expiry, ReleaseMark, ReleaseWatch
from core.model.routes import Maintenance
from core.model.status import PoolMove, Trial

MOVED: Mapping[type, tuple[str, ...]] = {
    Alert: ("since",),
    AutoscaleStep: ("at",),
    BackupCheck: ("finished_at",),
    Cluster: ("heartbeat_lowered_at",),
    CronRun: ("started_at", "ended_at"),
    DataLeft: ("at",),
    Expiry: ("at",),
    FailureStreak: ("since",),
    Image: ("pushed_at",),
    JobStatus: ("last_execution",),
    Maintenance: ("started_at",),
    Meta: ("created_at", "updated_at"),
    Node: ("returned_at", "engine_returned_at", "other_version_since"),
    NodeStatus: ("down_since", "probation_end"),
    Notifier: ("sent_at",),
    PoolMove: ("moved_at",),
    Rebalance: ("started_at", "progress_at", "completed_at"),
    Release: ("ended_at",),
    ReleaseMark: ("at",),
    ReleaseWatch: ("passed_at", "repeated_at"),
    Task: ("withheld_until",),
    Trial: ("step_started_at",),
    UpdateStatus: ("started_at", "completed_at"),
    Volume: ("restored_at", "replaced_at"),
    VolumeRuns: ("started_at", "finished_at", "enabled_at"),
    VolumeTransfer: ("started_at", "step_at"),
}
"""The fields in the cluster's time. Dates of the calendar, nodes' reports and times that serve as ids do not move."""


class Step(NamedTuple):
    """A step of the cluster's time, in nanoseconds."""

    size: int
    resumed_at: int = 0
    """Times before this one move by `earlier_size` instead. See `ClusterTime`."""
    earlier_size: int = 0

    @classmethod
    def to(cls, time: ClusterTime, size: int) -> Step:
        """Return the step of this size that has led to `time`.

        Soon after a cold start, a step corrects the downtime. Earlier times came from another clock, so they move
        only as far as the downtime would otherwise be negative.
        """
        if not time.resumed_at:
            return cls(size)
        return cls(size, time.resumed_at - size, min(0, time.downtime) - min(0, time.downtime - size))

    def moved(self, time: int) -> int:
        """Return the time after this step. 0 stands for none, and stays."""
        return time and max(1, time + (self.earlier_size if time < self.resumed_at else self.size))


def moved[T](item: T, step: Step) -> T:
    """Return an object of core.model with its times moved."""
    result: T = _moved(item, step)
    return result


def _moved(value: Any, step: Step) -> Any:
    match value:
        case None:
            return None
        case int():
            return step.moved(value)
        case tuple():
            return tuple(_moved(each, step) for each in value)
        case Expiry():  # it belongs to the time of its deployment
            return replace(value, at=step.moved(value.at - value.ttl) + value.ttl)
    names = _fields_with_times(value.__class__)
    return replace(value, **{name: _moved(getattr(value, name), step) for name in names})


@cache
def _fields_with_times(kind: Any) -> tuple[str, ...]:
    """Return the names of the fields that are times, or that contain some."""
    hints = get_type_hints(kind)
    names = (field.name for field in fields(kind))
    nested = (name for name in names if any(map(_fields_with_times, dataclasses_in(hints[name]))))
    return (*MOVED.get(kind, ()), *nested)


def dataclasses_in(hint: Any) -> Iterator[type]:
    """Yield the dataclasses that a type annotation names."""
    if isinstance(hint, type) and is_dataclass(hint):
        yield hint
    for argument in get_args(hint):
        yield from dataclasses_in(argument)
