"""Volumes that the cluster keeps track of, and what managers and nodes tell each other about them.

Times are nanoseconds since the epoch; 0 means none. Sizes are bytes. docs/reference/volumes.md describes the behaviour.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from core.model.meta import Meta
from core.model.paths import PathOrder, PathState

STANDBY = "standby"
"""The id of a volume's complete standby copy on a node."""
INCOMING = "incoming"
"""The id of the copy that a move or restore fills on its target node."""
LATEST = "latest"
"""Stands for a volume's newest own snapshot in its backup repository."""


def volume_id_in(tag: str) -> str:
    """Return the id of the volume that has this `Volume.data_tag`."""
    return tag.rpartition("-")[0]


# Stored by the managers


@dataclass(frozen=True, slots=True)
class VolumeSpec:
    name: str = ""
    """The engine's name of the volume, with templates expanded. Case matters."""
    labels: Mapping[str, str] = field(default_factory=dict)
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
    partner_snapshots: Mapping[str, str] = field(default_factory=dict)
    """The ids of the other snapshots of its pause, by their volumes' names. An id is empty if it was not found."""

    @property
    def is_active(self) -> bool:
        return self.step < TransferStep.DONE

    @property
    def is_move(self) -> bool:
        return not self.snapshot


@dataclass(frozen=True, slots=True)
class BackupSnapshot:
    id: str = ""
    at: int = 0
    """The time of the data."""
    size: int = 0
    tag: str = ""
    """The `Volume.data_tag` at the time of the backup."""
    partners: tuple[str, ...] = ()
    """The names of the other volumes that were copied in the same pause. Their snapshots have the same time."""
    is_manual: bool = False
    """Whether a user or a release has requested the backup."""

    @property
    def volume_id(self) -> str:
        return volume_id_in(self.tag)


@dataclass(frozen=True, slots=True)
class VolumeRuns:
    """The state of a volume's backups or standby copy, or of the leader's runs on a backup target."""

    run_id: str = ""
    """Set while a run is in progress."""
    started_at: int = 0
    """When the latest run began."""
    finished_at: int = 0
    error: str = ""
    """Why the latest finished run failed."""
    failures: int = 0
    """The number of runs that failed in a row."""
    data_at: int = 0
    """The time of the data in the newest complete copy."""
    enabled_at: int = 0
    """When the runs were switched on, or got their present `schedule`."""
    place: str = ""
    """The name of the backup target, or the id of the standby node."""
    has_stopped: bool = False
    """Whether the tasks were stopped for the run in progress (backup mode `stop`)."""
    schedule: str = ""
    """The cron expression with its time zone; empty for an interval."""
    hostname: str = ""
    """The standby node's name, for messages after the node's removal."""
    is_manual: bool = False
    """Whether a user or a release has requested the latest backup, which then stays for a week at least."""
    partners: tuple[str, ...] = ()
    """The names of the other volumes of the latest run. All are copied in one pause."""
    pause: int = 0
    """How long (ns) the latest finished run has paused or stopped the containers."""


@dataclass(frozen=True, slots=True)
class BackupCheck:
    """Whether a volume's newest backup can be read without its home. Nodes try this one after the other."""

    data_at: int = 0
    """The time of the backup that the latest check concerns."""
    writer: str = ""
    """The name of the node that has made this backup."""
    home_id: str = ""
    """The volume's home at the time of the check."""
    run_id: str = ""
    """Set while a node tries to read the backup."""
    node_id: str = ""
    """The node that tries, or has tried last."""
    tried: tuple[str, ...] = ()
    """The ids of the nodes that have failed in the check in progress."""
    finished_at: int = 0
    failures: int = 0
    """The number of checks that have failed in a row. The backup counts only if this is 0."""
    error: str = ""
    """Why the last node that has failed could not read the backup."""
    read_at: int = 0
    """The time of the newest backup that has passed a check."""


@dataclass(frozen=True, slots=True)
class VolumeRemoval:
    """A user's request to delete data on a node."""

    id: str = ""
    node_id: str = ""
    copy_id: str = ""
    """Empty for the engine's volume and all copies."""


@dataclass(frozen=True, slots=True)
class BackupTargetSpec:
    name: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    url: str = ""
    """A location in restic's syntax, such as `s3:https://host/bucket` or `/mnt/backups`. Each volume has the
    repository `URL/NAME`."""
    secret: str = ""
    """The name of a secret with lines such as `RESTIC_PASSWORD=...`. Its newest version is used."""
    min_keep: str = ""
    """The snapshots that stay whatever a plan's `keep` says, such as `7d,4w`, or `off`. Empty for the default."""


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
    mount_labels: Mapping[str, str] = field(default_factory=dict)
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

    @property
    def labels(self) -> Mapping[str, str]:
        """The labels that apply, for `core.settings.volumes.settings_of`."""
        return {**self.mount_labels, **self.spec.labels}

    @property
    def data_tag(self) -> str:
        """Identifies the present data in backups, so that backups after an empty start do not displace earlier ones."""
        return f"{self.id}-{self.first_generation}"

    @property
    def own_snapshots(self) -> list[BackupSnapshot]:
        """The snapshots without those of volumes that only have the same name, such as in another cluster."""
        return [item for item in self.snapshots if item.volume_id == self.id]

    @property
    def newest_snapshot(self) -> BackupSnapshot:
        """The newest own snapshot; `snapshots` must not be empty. A trial recovery has only the original's."""
        return (self.own_snapshots or self.snapshots)[-1]


@dataclass(frozen=True, slots=True)
class BackupTarget:
    """A place for backups of volumes and of the cluster."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: BackupTargetSpec = field(default_factory=BackupTargetSpec)
    cluster_backup: VolumeRuns = field(default_factory=VolumeRuns)
    check: VolumeRuns = field(default_factory=VolumeRuns)
    """The checks of all repositories. `data_at` is the time of the last one that has passed."""
    passed_checks: int = 0
    """Selects the part of the data that the next check reads."""
    failed_repositories: tuple[str, ...] = ()
    """The names of the repositories whose latest check has failed."""
    damaged_repositories: tuple[str, ...] = ()
    """Those of `failed_repositories` in which a check has found errors."""

    def repository(self, name: str) -> str:
        return f"{self.spec.url.rstrip('/')}/{name}"


# Reported by nodes, and stored in `Node.volumes`


class LocalState(IntEnum):
    PRESENT = 0
    MISSING = 1
    """This node is the home of `volume_id` and `generation`, but does not have the data."""
    REMOVED = 2
    """A user has removed the volume through pyswarm's socket."""


@dataclass(frozen=True, slots=True)
class LocalVolume:
    """A named volume of a node's engine."""

    name: str = ""
    volume_id: str = ""
    generation: int = 0
    """`volume_id` and `generation` are from the volume's marker file; empty and 0 if it has none."""
    state: LocalState = LocalState.PRESENT
    size: int = 0
    """Measured only for volumes with a marker file."""
    options: str = ""
    """The result of `core.settings.volumes.options_digest`; empty for the driver `local` without options."""
    error: str = ""
    """Why the node cannot prepare the volume."""


class CopyKind(IntEnum):
    SET_ASIDE = 0
    """The data of an earlier generation."""
    INCOMING = 1
    STANDBY = 2
    MIRROR = 3
    """The consistent local copy from which backups and standby copies are made."""


@dataclass(frozen=True, slots=True)
class VolumeCopy:
    """A folder with a volume's data that no container uses."""

    name: str = ""
    """The volume's name."""
    id: str = ""
    """Unique among the node's copies of the volume."""
    kind: CopyKind = CopyKind.SET_ASIDE
    size: int = 0
    at: int = 0
    """The time of the data; for SET_ASIDE, when the data was set aside."""
    expires_at: int = 0
    """When the node deletes the copy. Set only for the source of a completed move."""


@dataclass(frozen=True, slots=True)
class VolumeJobStatus:
    id: str = ""
    is_ready: bool = False
    """For RECEIVE: the node accepts the data. For a BACKUP in the mode `stop`: the tasks must stop now."""
    is_done: bool = False
    """Whether the job has ended, with `error` if it has failed."""
    error: str = ""
    copied: int = 0
    total: int = 0
    data_at: int = 0
    """For BACKUP and SEND_STANDBY: the time of the copied data."""
    snapshots: tuple[BackupSnapshot, ...] = ()
    """For BACKUP: the newest snapshots in the repository, oldest first. For RESTORE: the restored one."""
    is_remote: bool = False
    """For CHECK_BACKUP: the repository is on another machine, judging by its URL and its filesystem."""
    pause: int = 0
    """For BACKUP and SEND_STANDBY: how long (ns) the containers were paused or stopped, also after a failure."""
    partner_snapshots: Mapping[str, str] = field(default_factory=dict)
    """For RESTORE: see `VolumeTransfer.partner_snapshots`."""


@dataclass(frozen=True, slots=True)
class NodeVolumes:
    """A node's complete report. Each report replaces the one before."""

    volumes: tuple[LocalVolume, ...] = ()
    copies: tuple[VolumeCopy, ...] = ()
    jobs: tuple[VolumeJobStatus, ...] = ()
    paths: tuple[PathState, ...] = ()
    """Sorted by `path_id`."""

    def named(self, name: str) -> LocalVolume | None:
        return next((volume for volume in self.volumes if volume.name == name), None)

    def copies_of(self, name: str) -> list[VolumeCopy]:
        return [copy for copy in self.copies if copy.name == name]

    def job(self, job_id: str) -> VolumeJobStatus:
        """Return the job's status; an empty status if the node has not reported it."""
        return next((job for job in self.jobs if job.id == job_id), VolumeJobStatus(job_id))


# Sent to nodes


@dataclass(frozen=True, slots=True)
class VolumeHome:
    """Tells a node whether it is the home of a volume. See `core.model.Volume` for the fields of the same name."""

    volume_id: str = ""
    name: str = ""
    generation: int = 0
    is_home: bool = False
    """If false, the node sets its volume aside if the marker file has this id and a lower generation."""
    has_data: bool = False
    is_installed: bool = False
    origin: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    """The labels with which the node creates the engine's volume."""
    was_moved: bool = False
    """Whether the new home has all data of this node's volume, so that the copy here may expire."""
    keeps_mirror: bool = False
    """Whether backups or standby copies are scheduled. If not, the node deletes its mirror when no job uses it."""


class VolumeJobKind(IntEnum):
    RECEIVE = 0
    """Pull `images`, report `is_ready`, and accept data for the copy `copy_id` from the peer until the job is gone."""
    PRECOPY = 1
    """Send the volume to the peer while its containers run."""
    FINAL_COPY = 2
    """Send the remaining changes. Fail if a container uses the volume. Done when the peer has the data on disk."""
    SEND_STANDBY = 3
    """Send a consistent copy to the peer. Done when the peer has made it the copy STANDBY."""
    BACKUP = 4
    RESTORE = 5
    """Pull `images`, and fill the copy INCOMING from `snapshot`. Done when the data is on disk."""
    REMOVE = 6
    """Delete the copy `copy_id`; if that is empty, the engine's volume and all copies."""
    CHECK_BACKUP = 7
    """Open the repository, and list its snapshots."""


@dataclass(frozen=True, slots=True)
class VolumeImage:
    image: str = ""
    registry_auth: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class VolumeJob:
    """Work for a node. The node runs a job once, repeats it after a restart, and cancels it when the job is gone."""

    id: str = ""
    kind: VolumeJobKind = VolumeJobKind.RECEIVE
    volume_id: str = ""
    name: str = ""
    generation: int = 0
    copy_id: str = ""
    peer_id: str = ""
    peer_addr: str = ""
    """Without port."""
    ticket: str = field(default="", repr=False)
    """The same for the sender and the receiver, and different for each volume and attempt."""
    images: tuple[VolumeImage, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    """The volume's settings, for `core.settings.volumes.settings_of`."""
    repository: str = ""
    credentials: bytes = field(default=b"", repr=False)
    """The data of the backup target's secret."""
    tag: str = ""
    """For BACKUP: the tag of the new snapshot. Retention applies only to snapshots with this tag. For
    CHECK_BACKUP, and RESTORE from LATEST: if set, only snapshots of the volume in this tag count."""
    snapshot: str = ""
    of_volume: str = ""
    """For RESTORE from STANDBY: the volume whose standby copy is used."""
    data_at: int = 0
    """For CHECK_BACKUP, and RESTORE from LATEST: fail if all snapshots are older than this."""
    keeps_all: bool = False
    """For BACKUP: delete no snapshot, because a check reads the repository."""
    without_lock: bool = False
    """For RESTORE: write nothing to the repository."""
    is_manual: bool = False
    """For BACKUP: see `VolumeRuns.is_manual`."""
    min_keep: str = ""
    """For BACKUP: the minimum retention, like `BackupTargetSpec.min_keep`; empty for none."""
    partners: tuple[str, ...] = ()
    """For backups and standby copies: the names of the other volumes that are copied in the same pause."""
    run_id: str = ""
    """The same for the jobs of all `partners`."""


@dataclass(frozen=True, slots=True)
class VolumeOrders:
    """All that a node must know about volumes. Each message replaces the one before."""

    homes: tuple[VolumeHome, ...] = ()
    jobs: tuple[VolumeJob, ...] = ()
    paths: tuple[PathOrder, ...] = ()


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
    labels: Mapping[str, str] = field(default_factory=dict)
    removed_labels: tuple[str, ...] = ()
    snapshot: str = ""
    target: str = ""
    new_name: str = ""
    node_is_off: bool = False
    """The operator declares that the home, which is down, does not run any more."""
    force: bool = False
    alone: bool = False
    """For RESTORE: leave the volumes unchanged that were copied in the same pause."""
