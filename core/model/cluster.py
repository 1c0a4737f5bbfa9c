"""The cluster's own object, with its certificate authority. Times are nanoseconds since the epoch; 0 means none."""

from dataclasses import dataclass, field

from core.formats import FORMAT
from core.model.backups import owner_name
from core.model.meta import Meta
from core.model.spec import ClusterSpec, NodeSpec
from core.model.tunnels import Conversion


@dataclass(frozen=True, slots=True)
class RootRotation:
    cert: bytes = b""
    """PEM."""
    key: bytes = field(default=b"", repr=False)
    cross_signed: bytes = b""
    """A certificate of the new root, signed by the old root (PEM). Nodes that trust only the old root need it."""
    passed_over: tuple[str, ...] = ()
    """Fingerprints of the roots whose rotations were abandoned."""


@dataclass(frozen=True, slots=True)
class RootCA:
    cert: bytes = b""
    """PEM."""
    key: bytes = field(default=b"", repr=False)
    """PEM."""
    worker_token: str = field(default="", repr=False)
    manager_token: str = field(default="", repr=False)
    rotation: RootRotation | None = None
    """Set while some nodes still have certificates that the old root signed."""


@dataclass(frozen=True, slots=True)
class ClusterTime:
    """The recorded steps and cold starts of the leaders' clocks. See `manager.server.timekeeping`."""

    offset: int = 0
    """The sum (ns) of all steps: the cluster's time minus the leader's steady clock."""
    resumed_at: int = 0
    """The time of a recent cold start, at which a manager began to lead without having heard a leader; else 0."""
    downtime: int = 0
    """How long (ns) before that the last entry was written, by the leader's present clock.

    If it is negative, the stored times have recently been moved back by as much.
    """
    trusted_at: int = 0
    """Until this time, a step corrects `downtime`, and deletions do not count it."""


@dataclass(frozen=True, slots=True)
class FormerManager:
    """A removed node that has been a manager."""

    id: str = ""
    hostname: str = ""
    addr: str = ""
    """host:port, if a recovery has removed it."""
    epoch: int = 0
    """The epoch of the recovery that has removed it; 0 after `node rm`."""
    has_returned: bool = False
    """Whether it has recently called or responded."""


@dataclass(frozen=True, slots=True)
class Cluster:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    root_ca: RootCA = field(default_factory=RootCA)
    removed_nodes: frozendict[str, int] = frozendict()
    """Maps ids of removed nodes to the time (ns) until which each id is kept."""
    unlock_key: bytes = field(default=b"", repr=False)
    """A key of 32 bytes that encrypts the managers' keys on disk; empty if autolock is off."""
    format: int = FORMAT
    """The format of the state. A stored 0 means 1."""
    migrating_from: int = 0
    """The earlier format, until the last migration has ended; else 0."""
    address_pools: tuple[str, ...] = ()
    """The ranges of the networks' subnets; empty for the default range."""
    subnet_size: int = 0
    """A prefix length; 0 for the default length."""
    data_path_port: int = 0
    """0 for the default port."""
    former_nodes: tuple[NodeSpec, ...] = ()
    """After a restore: the labels of the nodes that have not joined again, each with the hostname as `name`."""
    restored_at: int = 0
    """When (ns) the cluster was last created from a backup; 0 if never."""
    former_heartbeat_period: int = 0
    """The longest period (ns) that agents may still have used at `heartbeat_lowered_at`."""
    heartbeat_lowered_at: int = 0
    """When (ns) the heartbeat period was last lowered; 0 if never."""
    time: ClusterTime | None = None
    """None until the first step of the clock or cold start."""
    conversion: Conversion | None = None
    """None unless networks are being encrypted, or a node blocks their conversion."""
    epoch: int = 0
    founder: str = ""
    """`epoch` and `founder` are the first two fields of `core.epochs.Epoch`."""
    former_managers: tuple[FormerManager, ...] = ()
    """The most recently removed ones."""

    @property
    def is_of_newer_version(self) -> bool:
        return self.format > FORMAT

    @property
    def backup_tag(self) -> str:
        """The tag of the cluster's own backups."""
        return owner_name(self.id, self.restored_at)
