"""Volumes, their backups, paths on nodes, and the cluster's images."""

from typing import NotRequired, TypedDict, final

from pyswarm.common.api.base import Json, Labels, Meta, Platform

Departure = TypedDict("Departure", {"Hostname": str, "At": NotRequired[str], "Reason": str})


class Transfer(TypedDict):
    ID: str
    Kind: str
    Hostname: str
    Step: str
    Copied: int
    Total: int
    StartedAt: NotRequired[str]
    DataAt: NotRequired[str]
    Snapshot: NotRequired[str]
    PartnerSnapshots: NotRequired[dict[str, str]]
    """The ids of the other snapshots of the same pause, by volume. An id is empty if it was not found."""
    Waiting: NotRequired[str]
    """Why it does not stop the volume's tasks yet."""
    Installing: bool
    Partners: NotRequired[list[str]]
    """The other volumes of a transfer in progress."""
    Error: str


class BackupCheck(TypedDict):
    State: str
    Running: bool
    Writer: str
    Reader: str
    FinishedAt: NotRequired[str]


class Runs(TypedDict):
    Every: int
    Running: bool
    StartedAt: NotRequired[str]
    FinishedAt: NotRequired[str]
    DataAt: NotRequired[str]
    Error: str
    Overdue: bool
    Waiting: NotRequired[str]
    """Why it does not stop the volume's tasks yet."""
    Pause: NotRequired[int]
    """How long (ns) the latest run has paused or stopped the containers."""
    Partners: NotRequired[list[str]]
    """The other volumes that the latest run copies in the same pause."""
    Apart: NotRequired[list[str]]
    """The other volumes of its tasks that are copied at other moments."""
    Check: NotRequired[BackupCheck]
    """Only for backups."""
    Vanished: NotRequired[list[str]]
    """The ids of the snapshots that the target has lost."""


class BackupProgress(TypedDict, total=False):
    Schedule: str
    Timezone: str
    NextAt: str
    Copied: int
    Total: int


class Backup(Runs, BackupProgress):
    Target: str


@final
class Standby(Runs):
    Hostname: str


Schedules = TypedDict("Schedules", {"Backup": Backup, "Standby": Standby}, total=False)
Snapshot = TypedDict(
    "Snapshot",
    {
        "ID": str,
        "At": NotRequired[str],
        "Size": int,
        "Current": bool,
        "Manual": NotRequired[bool],
        "Release": NotRequired[int],
        "Foreign": NotRequired[bool],
    },
)


class VolumeCopy(TypedDict):
    NodeID: str
    Hostname: str
    ID: str
    Kind: str
    Size: int
    At: NotRequired[str]
    ExpiresAt: NotRequired[str]


class VolumePlace(TypedDict):
    """All that is known about a volume that has no home in the cluster."""

    Name: str
    Bound: bool
    NodeID: str
    Hostname: str
    Services: list[str]


class Volume(Meta, VolumePlace, Schedules):
    NodeState: str
    Generation: int
    HasData: bool
    Size: int
    Placement: str
    Labels: Labels
    Problems: list[str]
    AwaitsRestore: NotRequired[bool]
    RestoredAt: NotRequired[str]
    Removing: bool
    RemovalError: str
    Left: NotRequired[Departure]
    Transfer: NotRequired[Transfer]
    Snapshots: list[Snapshot]
    Copies: list[VolumeCopy]


class VolumeNotes(TypedDict, total=False):
    """The response of a call about the volumes of a service, a spec or a node."""

    Problems: list[str]
    Plan: list[str]
    Warnings: list[str]
    Drain: list[str]


class BackupTargetSpec(TypedDict, total=False):
    Name: str
    Labels: Labels
    URL: str
    Secret: str
    MinKeep: str


class BackupTarget(Meta):
    Spec: BackupTargetSpec
    ClusterBackup: NotRequired[Runs]
    Check: NotRequired[Runs]


RecoveredVolume = TypedDict(
    "RecoveredVolume", {"Name": str, "Hostname": str, "At": NotRequired[str], "Size": int, "Error": str}
)


class RecoveryPlan(TypedDict):
    ClusterID: str
    Snapshot: str
    At: str
    Nodes: list[str]
    Services: list[str]
    Images: int
    Folders: list[str]
    Volumes: list[RecoveredVolume]
    UnboundVolumes: list[str]
    Answering: list[str]


class HostPath(Meta):
    Path: str
    NodeID: str
    Hostname: str
    Services: list[str]
    Targets: dict[str, str]
    Nodes: NotRequired[list[str]]
    Problem: NotRequired[str]


class ImageHolder(TypedDict):
    NodeID: str
    Hostname: str
    State: str
    Error: str
    Stored: NotRequired[int]
    Rate: NotRequired[int]


class ImageRelease(TypedDict):
    """The release that has deployed an image."""

    Stack: str
    Number: int
    Commit: str
    Dirty: bool


class Image(Meta):
    Name: str
    Tags: list[str]
    Digest: str
    Reference: str
    Labels: Labels
    Size: int
    Platforms: list[Platform]
    PushedAt: str
    Copies: int
    WantedCopies: int
    Holders: list[ImageHolder]
    UsedBy: list[str]
    Services: list[str]
    Release: NotRequired[ImageRelease]
    Problem: str


class PushedImage(Image):
    Warnings: NotRequired[list[str]]


PrunedImages = TypedDict("PrunedImages", {"ImagesDeleted": list[str], "SpaceReclaimed": int})
MissingBlobs = TypedDict("MissingBlobs", {"Missing": list[str], "Sizes": NotRequired[dict[str, int | None]]})
Builder = TypedDict("Builder", {"Name": str, "Architecture": str, "HasEngine": bool})
BuildMessage = TypedDict(
    "BuildMessage", {"Output": str, "Error": str, "ID": str, "Manifests": list[dict[str, Json]]}, total=False
)
Descriptor = TypedDict("Descriptor", {"mediaType": str, "digest": str, "size": int})
Distribution = TypedDict("Distribution", {"Descriptor": Descriptor, "Platforms": list[dict[str, str]] | None})


class VolumeFiles(TypedDict):
    """The files of a project in a volume on one node. See `core.docker.file_versions`."""

    NodeID: str
    Archive: str
    """The reference of the archive that the volume has got last; empty if it is unknown."""
    Versions: dict[str, str]
    HasRecord: bool
    """False if the node has only the archive of a running task to go by."""
    IsEmpty: bool


class ComparedVolume(TypedDict):
    Nodes: list[VolumeFiles]
    Unreachable: list[str]
