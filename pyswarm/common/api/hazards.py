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


class Proposal(TypedDict, total=False):
    Services: Sequence[ServiceSpec]
    Removed: Sequence[str]
    Restarted: Sequence[str]
    Rebalanced: Sequence[str]
    Promoted: Sequence[str]
    CancelledStack: str
    Deployment: Deployment
    ShareData: bool
    UpdatedSecret: str
    UpdatedConfig: str
    Volumes: Sequence[ProposedVolumeCommand]
    AdoptedPaths: Mapping[str, str]
    UpdatedNode: str
    NodeSpec: NodeSpec
    RemovedNode: str
    VolumePlacement: str
    ClusterBackup: str
    BackupTarget: BackupTargetSpec
    KeyAdded: bool
    RemovedTarget: str


class Hazard(TypedDict):
    Code: str
    Message: str
    Refusal: str
    Service: str
    Volume: str
