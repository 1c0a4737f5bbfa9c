"""Decides what a node does with its volumes and their copies, and when a task may use a volume."""

from collections.abc import Collection, Iterable
from enum import Enum
from typing import NamedTuple

from core.clock import SECOND, SETTLING_TIME
from core.model import CopyKind, Task, TaskState, UnnamedVolume, VolumeClaim, VolumeHome
from core.settings.stops import StopReason

KEEP_TIME = 24 * 3600 * SECOND
"""How long a node keeps the source of a completed move, and an incomplete copy that no job uses."""
_FOR_COPIES = (StopReason.VOLUME_MOVE, StopReason.VOLUME_RESTORE, StopReason.BACKUP)


class Marker(NamedTuple):
    """The content of a marker file: which data the engine's volume has."""

    volume_id: str = ""
    generation: int = 0

    @classmethod
    def of(cls, item: VolumeHome | VolumeClaim) -> Marker:
        return cls(item.volume_id, item.generation)


class Copy(NamedTuple):
    name: str
    id: str
    kind: CopyKind = CopyKind.SET_ASIDE
    is_complete: bool = True
    at: int = 0
    """The time of the data; for an incomplete copy, when a job last began to write to it."""
    expires_at: int = 0
    unnamed: UnnamedVolume | None = None


class Step(Enum):
    NONE = "none"
    MISSING = "report that the data is missing"
    INSTALL = "set the engine's volume aside, and put the copy `origin` in its place"
    ADOPT = "write the marker file"
    CREATE = "create the engine's volume unless it exists, and write the marker file"
    RENEW = "set the engine's volume aside, and start with an empty one"
    SET_ASIDE = "set the engine's volume aside"


def next_step(home: VolumeHome, marker: Marker, exists: bool, copies: Collection[str]) -> Step:
    """Return what the node must do with a volume.

    `exists` is whether the engine's volume has a data folder. `copies` has the ids of the volume's complete copies.
    """
    is_outdated = marker.volume_id == home.volume_id and marker.generation < home.generation
    if not home.is_home:  # tasks must not find data here that another node has replaced
        return Step.SET_ASIDE if is_outdated else Step.NONE
    if exists and marker == Marker.of(home):  # it is up to date
        return Step.NONE
    if home.is_installed and home.has_data:  # the data was here, so an empty volume would hide its loss
        return Step.MISSING
    if home.origin:  # a move or restore brings the data
        return Step.INSTALL if home.origin in copies else Step.MISSING
    if home.has_data:  # the node had the data before it became the home
        return Step.ADOPT if exists else Step.MISSING
    return Step.RENEW if is_outdated else Step.CREATE


def is_obsolete(copy: Copy, home: VolumeHome | None, used_at: int, now: int) -> bool:
    """Return whether to delete a copy of a volume that has no job now. `used_at` is when its last job ended."""
    if home is not None and home.is_home and home.origin == copy.id and not home.is_installed:
        return False
    if copy.kind is CopyKind.MIRROR:
        return not (home is not None and home.is_home and home.keeps_mirror)
    if not copy.is_complete:
        return now >= max(copy.at, used_at) + KEEP_TIME
    return 0 < copy.expires_at <= now


class CopyClocks:
    """Gives each copy a time for `is_obsolete` that a wrong system clock cannot advance."""

    def __init__(self) -> None:
        self._first_seen: dict[Copy, tuple[int, int]] = {}
        """The times of both clocks when this daemon first saw each copy."""

    def times(self, copies: Collection[Copy], system: int, steady: int) -> dict[Copy, int]:
        """Return the times for all copies of the node. `system` and `steady` are the times of its two clocks."""
        self._first_seen = {copy: self._first_seen.get(copy, (system, steady)) for copy in copies}
        found = {}
        for copy, (first_system, first_steady) in self._first_seen.items():
            elapsed = steady - first_steady
            has_settled = elapsed >= SETTLING_TIME  # the daemon may have started with a clock that is ahead
            found[copy] = min(system, max(first_system, copy.at) + elapsed) if has_settled else 0
        return found


def is_wanted(task: Task | None) -> bool:
    """Return whether the managers want the task to run. None stands for a task that the node does not know."""
    return task is not None and task.desired_state < TaskState.SHUTDOWN and task.status.state <= TaskState.RUNNING


def must_wait(task: Task, claim: VolumeClaim, other: Task | None) -> bool:
    """Return whether `task` must not start while the container of the task `other` runs on the claimed volume.

    `other` is None if the node does not know that task.
    """
    if claim.is_shared:
        return False
    return other is None or not is_wanted(other) or (other.service_name, other.slot) == (task.service_name, task.slot)


def stopped_for_copies(homes: Iterable[VolumeHome], tasks: Collection[Task]) -> list[str]:
    """Return the names of the node's volumes whose newest task was stopped for a move, a restore or a backup."""
    names = []
    for home in homes:
        users = [task for task in tasks if Marker.of(home) in map(Marker.of, task.volumes)]
        newest = max(users, key=lambda task: task.meta.created_at, default=None)
        if newest is not None and newest.stop_reason in _FOR_COPIES:
            names.append(home.name)
    return sorted(names)


def is_significant_change(reported: int, measured: int) -> bool:
    """Return whether a size has changed enough to report it. Each report is a write to the managers' Raft log."""
    return abs(measured - reported) > (max(reported // 10, 64 << 10) if reported else 0)
