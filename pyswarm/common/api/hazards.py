"""A change that a client is about to make, and what it would do to data."""

from collections.abc import Mapping, Sequence
from typing import TypedDict

from pyswarm.common.api.cluster import NodeSpec
from pyswarm.common.api.specs import ServiceSpec
from pyswarm.common.api.storage import BackupTargetSpec


class Origin(TypedDict):
    FirstCommit: str
    Remotes: list[str]
    Folder: str


class Deployment(TypedDict, total=False):
    Stack: str
    Safe: bool
    Origin: Origin
    NamedByFolder: bool
    CheckoutPaths: list[str]
    CheckoutFiles: list[str]


class ProposedVolumeCommand(TypedDict, total=False):
    Name: str
    Action: str
    Body: Mapping[str, object]


class ProposedChanges(TypedDict, total=False):
    """The keys that each describe a change."""

    Services: Sequence[ServiceSpec]
    Removed: Sequence[str]
    Restarted: Sequence[str]
    Rebalanced: Sequence[str]
    Stopped: Sequence[str]
    Promoted: Sequence[str]
    CancelledStack: str
    UpdatedSecret: str
    UpdatedConfig: str
    Volumes: Sequence[ProposedVolumeCommand]
    AdoptedPaths: Mapping[str, str]
    UpdatedNode: str
    RemovedNode: str
    VolumePlacement: str
    ClusterBackup: str
    BackupTarget: BackupTargetSpec
    RemovedTarget: str


class Proposal(ProposedChanges, total=False):
    """The changes, with their details and options."""

    Deployment: Deployment
    Planned: bool
    StartFirst: bool
    ShareData: bool
    Rollback: bool
    LeftData: Sequence[str]
    NodeSpec: NodeSpec
    Force: bool
    KeyAdded: bool


class Hazard(TypedDict):
    Code: str
    Message: str
    Refusal: str
    Service: str
    Volume: str
