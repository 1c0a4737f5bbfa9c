"""What managers and nodes tell each other about volumes.

Times are nanoseconds since the epoch; 0 means none. Sizes are bytes.
"""

from dataclasses import dataclass, field
from enum import IntEnum

from core.model.backups import BackupSnapshot
from core.model.paths import PathOrder, PathState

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


@dataclass(frozen=True, slots=True)
class UnnamedVolume:
    """A volume without a name, whose data a node passes from task to task of one slot."""

    service_id: str = ""
    service_name: str = ""
    slot: int = 0
    target: str = ""
    image: str = ""
    """As in the task's spec."""
    image_id: str = ""
    has_image_files: bool = False
    """Whether the volume began with files of this image."""
    is_written: bool = False
    """False only for a database or queue, which may write its first file when it stops."""
    is_snapshot: bool = False
    """Whether its only files are snapshots of a store that keeps its data in memory, such as Redis by default."""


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
    """When the node deletes the copy. Set for the source of a move, and for unnamed data that a change has left."""
    unnamed: UnnamedVolume | None = None
    """Set if a task has left the data in an unnamed volume. Then `id` is unique on the node."""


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
    partner_snapshots: frozendict[str, str] = frozendict()
    """For RESTORE: see `VolumeTransfer.partner_snapshots`. The node reports them before it fetches the data."""


@dataclass(frozen=True, slots=True)
class NodeVolumes:
    """A node's complete report. Each report replaces the one before."""

    volumes: tuple[LocalVolume, ...] = ()
    copies: tuple[VolumeCopy, ...] = ()
    jobs: tuple[VolumeJobStatus, ...] = ()
    paths: tuple[PathState, ...] = ()
    """Sorted by `path_id`."""
    unnamed: tuple[UnnamedVolume, ...] = ()
    """Those that tasks use."""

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
    labels: frozendict[str, str] = frozendict()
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
    labels: frozendict[str, str] = frozendict()
    """The volume's settings, for `core.settings.volumes.settings_of`."""
    repository: str = ""
    credentials: bytes = field(default=b"", repr=False)
    """The data of the backup target's secret. Empty for a CHECK_BACKUP that only looks for the file of `snapshot`."""
    has_derived_password: bool = False
    """Whether the password in `credentials` opens only this repository, and only after a manager has added its key."""
    tag: str = ""
    """For BACKUP: the tag of the new snapshot. Retention applies only to snapshots with this tag. For
    CHECK_BACKUP, and RESTORE from LATEST: if set, only snapshots of the volume in this tag count."""
    snapshot: str = ""
    of_volume: str = ""
    """For RESTORE from STANDBY: the volume whose standby copy is used."""
    data_at: int = 0
    """For CHECK_BACKUP, and RESTORE from LATEST: fail if all snapshots are older than this. For BACKUP: the time of
    the last backup that has succeeded."""
    keeps_all: bool = False
    """For BACKUP: delete no snapshot, because a check reads the repository, or the backup follows a restore."""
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
    release: int = 0
    """For BACKUP: see `BackupSnapshot.release`."""


@dataclass(frozen=True, slots=True)
class VolumeOrders:
    """All that a node must know about volumes. Each message replaces the one before."""

    homes: tuple[VolumeHome, ...] = ()
    jobs: tuple[VolumeJob, ...] = ()
    paths: tuple[PathOrder, ...] = ()
