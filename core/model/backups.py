"""Backup targets, their snapshots, and the runs that make and check copies.

Times are nanoseconds since the epoch; 0 means none. Sizes are bytes.
"""

from dataclasses import dataclass, field

from core.model.meta import Meta


def owner_name(object_id: str, restored_at: int) -> str:
    """Return the name under which a volume or a cluster stores its snapshots.

    A restored cluster has the ids of the original, which may still run. So the name includes the time of the restore.
    """
    return f"{object_id}.{restored_at}" if restored_at else object_id


def parse_owner(name: str) -> tuple[str, int]:
    """Return the arguments of `owner_name`."""
    object_id, _, restored_at = name.partition(".")
    return object_id, int(restored_at) if restored_at.isdecimal() else 0


def owner_in(tag: str) -> str:
    """Return the `owner_name` in a `Volume.data_tag`."""
    return tag.rpartition("-")[0]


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
    release: int = 0
    """The number of the release that has requested the backup before its migration; 0 for other backups."""

    @property
    def owner(self) -> str:
        return owner_in(self.tag)

    @property
    def first_generation(self) -> str:
        return self.tag.rpartition("-")[2]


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
    release: int = 0
    """For the latest backup: see `BackupSnapshot.release`."""
    follows_restore: bool = False
    """Whether a user has restored the volume since its last backup, whose data may be what the user has replaced."""
    waits_for: str = ""
    """What keeps the running backup from stopping the volume's tasks. Its node has no job for it meanwhile."""
    vanished: tuple[BackupSnapshot, ...] = ()
    """The snapshots that the target has lost, oldest first, until they return or an admin accepts the loss."""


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
class BackupTargetSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    url: str = ""
    """A location in restic's syntax, such as `s3:https://host/bucket` or `/mnt/backups`. Each volume has the
    repository `URL/NAME`."""
    secret: str = ""
    """The name of a secret with lines such as `RESTIC_PASSWORD=...`. Its newest version is used."""
    min_keep: str = ""
    """The snapshots that stay whatever a plan's `keep` says, such as `7d,4w`, or `off`. Empty for the default."""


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
    cluster_snapshots: tuple[BackupSnapshot, ...] = ()
    """The cluster's newest own snapshots, oldest first."""

    def repository(self, name: str) -> str:
        return repository_url(self.spec.url, name)


def repository_url(target_url: str, name: str) -> str:
    """Return the location of a target's repository, in restic's syntax."""
    base = target_url.rstrip("/")
    scheme, _, place = base.partition(":")
    if scheme == "b2" and ":" not in place:
        return f"{base}:{name}"  # restic would take a slash for a part of the bucket's name
    return f"{base}/{name}"
