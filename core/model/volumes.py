"""Volumes that the cluster keeps track of, and the commands for them.

Times are nanoseconds since the epoch; 0 means none. Sizes are bytes. docs/reference/volumes.md describes the behaviour.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import zip_longest

from core.model.backups import BackupCheck, BackupSnapshot, VolumeRuns, owner_name, parse_owner
from core.model.meta import Meta

STANDBY = "standby"
"""The id of a volume's complete standby copy on a node."""
INCOMING = "incoming"
"""The id of the copy that a move or restore fills on its target node."""
LATEST = "latest"
"""Stands for a volume's newest own snapshot in its backup repository."""
BACKUP_LABEL = "pyswarm.volume.backup"


# Stored by the managers


@dataclass(frozen=True, slots=True)
class VolumeSpec:
    name: str = ""
    """The engine's name of the volume, with templates expanded. Case matters."""
    labels: frozendict[str, str] = frozendict()
    """Set by `volume update`. These labels override those of the services' mounts."""


@dataclass(frozen=True, slots=True)
class VolumeClaim:
    """A task's use of a bound volume. The scheduler writes it when it assigns the task."""

    volume_id: str = ""
    name: str = ""
    generation: int = 0
    is_shared: bool = False
    """Whether the task may start while its predecessor still uses the volume (`sharing: all`)."""


@dataclass(frozen=True, slots=True)
class DataLeft:
    """Records that a volume got a new home without its data."""

    node_id: str = ""
    hostname: str = ""
    """The node that has the data."""
    at: int = 0
    reason: str = ""
    """Why that node could not be used, such as `is down`."""
    is_other_copy: bool = False
    """Whether nothing was left behind: the volume has its data, and that node has another volume of this name."""
    was_missing: bool = False
    """Whether that node had lost the volume."""


class TransferStep(IntEnum):
    COPYING = 0
    """The data is copied to the target node while the tasks run."""
    STOPPING = 1
    """The tasks that use the volume stop. New tasks wait."""
    FINISHING = 2
    """The last changes are copied. Only moves have this step."""
    DONE = 3
    FAILED = 4


@dataclass(frozen=True, slots=True)
class VolumeTransfer:
    """A move or a restore. Both fill the copy INCOMING on a node, and then make this node the home."""

    id: str = ""
    """Volumes that move together have the same id."""
    to_node: str = ""
    step: TransferStep = TransferStep.COPYING
    started_at: int = 0
    step_at: int = 0
    """When the present step began."""
    error: str = ""
    snapshot: str = ""
    """Empty for a move. For a restore: a snapshot's id, LATEST or STANDBY."""
    target: str = ""
    """The name of the backup target that has the snapshot."""
    of_volume: str = ""
    """The name of the volume whose backup or standby copy is restored."""
    node_is_off: bool = False
    """Whether an operator has declared that the old home does not run."""
    attempt: int = 0
    """Counts the moves that a drain has tried in a row, from 1. 0 if a user has requested the transfer."""
    data_at: int = 0
    """The time of the restored data, once it has been copied."""
    restored_id: str = ""
    """The id of the restored snapshot, once it has been copied."""
    partner_snapshots: frozendict[str, str] = frozendict()
    """The ids of the other snapshots of its pause, by their volumes' names. An id is empty if it was not found."""
    adds_partners: bool = False
    """Whether the other volumes of the snapshot's pause join this restore when the node reports them."""
    is_forced: bool = False
    """Whether a move may take a service below its quorum."""
    is_cancelled: bool = False
    """Whether the step FAILED was wanted: a user has cancelled the transfer, or its drain has ended."""

    @property
    def is_active(self) -> bool:
        return self.step < TransferStep.DONE

    @property
    def is_move(self) -> bool:
        return not self.snapshot


@dataclass(frozen=True, slots=True)
class VolumeRemoval:
    """A user's request to delete data on a node."""

    id: str = ""
    node_id: str = ""
    copy_id: str = ""
    """Empty for the engine's volume and all copies."""


@dataclass(frozen=True, slots=True)
class Volume:
    """A named volume whose data is on one node, its home. The object outlives the services that use the volume."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: VolumeSpec = field(default_factory=VolumeSpec)
    node_id: str = ""
    """The home. If empty and `has_data` is set, a user must say where the data is. If only empty, the next task may
    start on any node."""
    hostname: str = ""
    """The home's name, for messages after the node's removal."""
    generation: int = 1
    """Increases with each new home, restore and adoption. Only the copy with this generation is the volume."""
    first_generation: int = 1
    """The generation with which the present data began: after the last empty start or adoption."""
    has_data: bool = False
    """Whether a task may have written to the volume. From then on, the home never creates it empty."""
    is_installed: bool = False
    """Whether the home has reported that its engine's volume is this generation."""
    origin: str = ""
    """The id of the copy on the home that becomes this generation; empty for the engine's volume."""
    moved_from: str = ""
    """The node from which a move has brought this generation."""
    mount_labels: frozendict[str, str] = frozendict()
    """The volume's labels in the services' mounts."""
    service_name: str = ""
    slot: int = 0
    """The slot that keeps the volume if the service `service_name` has several replicas."""
    left: DataLeft | None = None
    transfer: VolumeTransfer | None = None
    """The latest move or restore."""
    backup: VolumeRuns = field(default_factory=VolumeRuns)
    snapshots: tuple[BackupSnapshot, ...] = ()
    """The newest snapshots on the target `backup.place`, oldest first."""
    backup_check: BackupCheck = field(default_factory=BackupCheck)
    standby: VolumeRuns = field(default_factory=VolumeRuns)
    removals: tuple[VolumeRemoval, ...] = ()
    removal_error: str = ""
    """Why the latest removal failed."""
    removed: bool = False
    """Whether a user has removed the volume. The object is deleted when `removals` are done."""
    awaits_restore: bool = False
    """Whether the leader must restore the newest backup, because the cluster was recovered without its nodes."""
    cluster_restores: tuple[int, ...] = ()
    """The values that `Cluster.restored_at` has got since the volume's creation, oldest first."""
    restored_at: int = 0
    """When a user last restored the volume."""
    task_hostname: str = ""
    """The `Task.hostname` of the service `service_name`. It outlives the service's tasks."""
    default_backup: str = ""
    """The cluster's backup plan, if it covers the volume. A label takes precedence."""
    replaced_at: int = 0
    """When the volume last got other data than by a user's restore: by an adoption, an empty start or a recovery."""
    data_settings: frozendict[str, str] = frozendict()
    """How the service `service_name` has last found its data here; see `manager.rules.data_settings`."""

    @property
    def labels(self) -> Mapping[str, str]:
        """The labels that apply, for `core.settings.volumes.settings_of`."""
        defaults = {BACKUP_LABEL: self.default_backup} if self.default_backup else {}
        return {**defaults, **self.mount_labels, **self.spec.labels}

    @property
    def data_tag(self) -> str:
        """Identifies the present data in backups, so that backups after an empty start do not displace earlier ones."""
        return self.data_tags[-1]

    @property
    def data_tags(self) -> list[str]:
        """The tags of the present data: the original one, and one for each of `cluster_restores`."""
        return [f"{owner_name(self.id, at)}-{self.first_generation}" for at in (0, *self.cluster_restores)]

    def owns(self, snapshot: BackupSnapshot) -> bool:
        """Return whether this volume has made the snapshot, here or before its cluster was restored."""
        volume_id, restored_at = parse_owner(snapshot.owner)
        ends = dict(zip_longest((0, *self.cluster_restores), self.cluster_restores))
        if not self.id or volume_id != self.id or restored_at not in ends:
            return False
        end = ends[restored_at]
        return end is None or snapshot.at <= end

    def has_data_of(self, snapshot: BackupSnapshot) -> bool:
        """Return whether the snapshot is an own one from after the last empty start or adoption."""
        return self.owns(snapshot) and snapshot.tag in self.data_tags

    @property
    def own_snapshots(self) -> list[BackupSnapshot]:
        """The snapshots without those of volumes that only have the same name, such as in another cluster."""
        return [item for item in self.snapshots if self.owns(item)]

    @property
    def newest_snapshot(self) -> BackupSnapshot:
        """The newest own snapshot; `snapshots` must not be empty. A trial recovery has only the original's."""
        return (self.own_snapshots or self.snapshots)[-1]


# Requested by users


class VolumeAction(IntEnum):
    UPDATE = 0
    """Add `labels`, and remove `removed_labels`."""
    ADOPT = 1
    """Make the data on `node` the volume: the engine's volume there, or the copy `copy_id`."""
    FORGET = 2
    """Let the next task start with an empty volume. No data is deleted."""
    REMOVE = 3
    """Delete the volume with all copies, or only the copy `copy_id` on `node`. `force` skips unreachable nodes."""
    MOVE = 4
    """Move the volume to `node`; if that is empty, to a suitable node."""
    CANCEL = 5
    """Cancel the move or restore, or end the warning about its failure."""
    BACKUP = 6
    """Start a backup now."""
    RESTORE = 7
    """Restore `snapshot` from `target` on `node`, as the volume `new_name` if that is set. All may be empty."""


@dataclass(frozen=True, slots=True)
class VolumeCommand:
    action: VolumeAction = VolumeAction.UPDATE
    name: str = ""
    node: str = ""
    """A node's id or hostname."""
    copy_id: str = ""
    labels: frozendict[str, str] = frozendict()
    removed_labels: tuple[str, ...] = ()
    snapshot: str = ""
    target: str = ""
    new_name: str = ""
    node_is_off: bool = False
    """The operator declares that the home, which is down, does not run any more."""
    force: bool = False
    alone: bool = False
    """For RESTORE and ADOPT: leave the volumes unchanged that were copied or set aside with this one."""
    replaces: bool = False
    """For RESTORE: the volume `new_name` may exist. Its data is then set aside."""
