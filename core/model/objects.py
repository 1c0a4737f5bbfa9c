"""The objects of the store. Times are nanoseconds since the epoch; 0 means none."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from core.levels import LEVEL
from core.model.autoscale import AutoscaleStep
from core.model.certificates import CertificateSpec, PendingOrder
from core.model.cron import CronStatus
from core.model.images import ImageHolder, ImageSpec
from core.model.network import NetworkAddress, NetworkError, NetworkReference, NetworkSpec, Subnet
from core.model.notifiers import Alert, Notification, NotifierSpec
from core.model.paths import HostPathSpec, PathState
from core.model.releases import Expiry, ReleaseCause, ReleasedObject, ReleasedService, ReleaseMark, ReleaseOptions
from core.model.router_messages import RouteError
from core.model.router_settings import AcmeAccount, RouterSpec
from core.model.spec import (
    ClusterSpec,
    ConfigSpec,
    GenericResource,
    LogDriver,
    NodeSpec,
    PortConfig,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
)
from core.model.states import Role, TaskState, UpdateOrder
from core.model.status import (
    CanaryStatus,
    JobStatus,
    ManagerStatus,
    NodeDescription,
    NodeStatus,
    PortError,
    TaskStatus,
    UpdateStatus,
)
from core.model.teams import GatewaySpec, TeamSpec, Token, UserSpec
from core.model.tunnels import Tunnel
from core.model.volumes import (
    BackupCheck,
    BackupSnapshot,
    BackupTargetSpec,
    DataLeft,
    NodeVolumes,
    VolumeClaim,
    VolumeRemoval,
    VolumeRuns,
    VolumeSpec,
    VolumeTransfer,
)


@dataclass(frozen=True, slots=True)
class Meta:
    """Fields that only the store sets."""

    version: int = 0
    """The index of the Raft log entry that last changed the object."""
    created_at: int = 0
    updated_at: int = 0


@dataclass(frozen=True, slots=True)
class Node:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NodeSpec = field(default_factory=NodeSpec)
    description: NodeDescription | None = None
    status: NodeStatus = field(default_factory=NodeStatus)
    role: Role = Role.WORKER
    """The role in the node's current certificate."""
    manager: ManagerStatus | None = None
    certificate_expires_at: int = 0
    """The latest expiry of all the node's certificates."""
    certificate_issuer: str = ""
    """The SHA-256 digest (hex) of the root certificate that signed the node's newest certificate."""
    port_errors: tuple[PortError, ...] = ()
    certificate_due: bool = False
    """Whether the node must request a new certificate, signed by the cluster's new root."""
    never_manager: bool = False
    """Whether it is certain that the node never had a manager's certificate."""
    network_errors: tuple[NetworkError, ...] = ()
    volumes: NodeVolumes | None = None
    """None until the node has reported its volumes."""
    route_errors: tuple[RouteError, ...] = ()
    """What the node's router cannot serve."""
    tunnel: Tunnel | None = None
    """None until the node has had an encrypted network."""
    unreachable_peers: tuple[str, ...] = ()
    """The ids of the nodes with which the tunnel's handshakes fail."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    ports: tuple[PortConfig, ...] = ()
    """The spec's ports, with the published ports that the allocator has chosen."""
    virtual_ips: tuple[NetworkAddress, ...] = ()
    """One address in each subnet of the service's networks; none if the endpoint mode is `dnsrr`."""


@dataclass(frozen=True, slots=True)
class Rebalance:
    """A request to spread a service's tasks over the nodes again."""

    max_unavailable: int = 1
    """The maximum number of slots without a running task at any time."""
    order: UpdateOrder = UpdateOrder.STOP_FIRST
    started_at: int = 0
    progress_at: int = 0
    """When the latest move of a task ended. Equal to `started_at` before the first move."""
    completed_at: int = 0
    moved: int = 0
    error: str = ""


@dataclass(frozen=True, slots=True)
class Service:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    spec_version: int = 1
    """Increases when an update or rollback begins or resumes."""
    previous_spec: ServiceSpec | None = None
    endpoint: Endpoint = field(default_factory=Endpoint)
    update_status: UpdateStatus | None = None
    job_status: JobStatus | None = None
    rebalance: Rebalance | None = None
    error: str = ""
    """Why the allocator cannot assign ports or virtual IPs."""
    wait_reason: str = ""
    """Why the tasks of a new service wait for another service. Always empty once the tasks may start."""
    changed_by: str = ""
    """Who has set `spec` or removed the service: a user, such as `root on m1 with docker`, or `the cluster`.

    Empty if unknown.
    """
    canary: CanaryStatus | None = None
    """Set from the start of a canary update until its promotion or rollback."""
    cron: CronStatus | None = None
    """Set if the service is a cron job."""
    autoscale: AutoscaleStep | None = None
    """The autoscaler's last step."""
    release: ReleaseMark | None = None
    """None once a user has changed more than the number of replicas."""
    halted: bool = False
    """Whether this one-shot service gets no further task until its next update, because its release has failed."""


@dataclass(frozen=True, slots=True)
class FailureStreak:
    """Tasks of one slot that have ended by themselves, one after the other. The tasks may be deleted by now."""

    count: int = 0
    since: int = 0
    """When the first of them ended."""
    last: TaskStatus = field(default_factory=TaskStatus)
    node_id: str = ""
    """The node of the last one."""
    first_id: str = ""
    """The id of the first one, which is kept for its log."""


@dataclass(frozen=True, slots=True)
class MainTask:
    """The task beside which a sidecar runs."""

    id: str = ""
    shares: tuple[str, ...] = ()
    """What the sidecar shares with it: any of `network`, `pid`, `ipc`, and `volumes` or `volumes:ro`."""


@dataclass(frozen=True, slots=True)
class Peers:
    """The state of a service's other tasks at the time when a task got its addresses, for its readiness check."""

    listen: bool = False
    """Whether a running task had opened a port of the label `pyswarm.ready`."""
    address: str = ""
    """The address of a running task, in a network of its spec if it has one."""
    has_run: bool = False
    """Whether a task with the same spec has run before."""


@dataclass(frozen=True, slots=True)
class Task:
    """One run of a service's container, on one node.

    Each replica has a slot. When a task ends, a new task can use its slot.
    """

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    service_id: str = ""
    service_name: str = ""
    slot: int = 0
    """Numbered from 1. Always 0 in global services and global jobs."""
    node_id: str = ""
    spec: TaskSpec = field(default_factory=TaskSpec, metadata={"shared": True})
    """Shared by all tasks of one service and spec version."""
    spec_version: int = 1
    ports: tuple[PortConfig, ...] = ()
    """A copy of the service's ports, made when the allocator assigned the task's addresses."""
    status: TaskStatus = field(default_factory=TaskStatus)
    desired_state: TaskState = TaskState.RUNNING
    job_iteration: int | None = None
    """The index of the job's run, from 0. None if the service is not a job."""
    generic: tuple[GenericResource, ...] = ()
    log_driver: LogDriver | None = None
    """The cluster's default log driver, if the spec has none."""
    addresses: tuple[NetworkAddress, ...] = ()
    """Reserved until the task has ended."""
    volumes: tuple[VolumeClaim, ...] = ()
    """The bound volumes that the task uses."""
    failures: FailureStreak | None = None
    """The failures of the tasks that this task replaces; None if it replaces no failed task with its spec."""
    is_canary: bool = False
    """Whether the task belongs to a canary update that was not promoted. Only routes send it requests."""
    scheduled_at: int = 0
    """The scheduled time of the cron job's run to which the task belongs."""
    main: MainTask | None = None
    """Set if the task is a sidecar."""
    peers: Peers | None = None
    log_limit: int = 0
    """The cluster's limit for the task's log, in bytes; 0 for none."""

    @property
    def shown_slot(self) -> int:
        """Docker's number of the slot. For replicated jobs, Docker counts from 0."""
        return self.slot - 1 if self.job_iteration is not None and self.slot else self.slot

    @property
    def place(self) -> str:
        """The middle part of the task's name."""
        return str(self.shown_slot or self.node_id)

    @property
    def name(self) -> str:
        """The task's name, which is also the name of its container."""
        return f"{self.service_name}.{self.place}.{self.id}"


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
class Cluster:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    root_ca: RootCA = field(default_factory=RootCA)
    removed_nodes: Mapping[str, int] = field(default_factory=dict)
    """Maps ids of removed nodes to the time (ns) until which each id is kept."""
    unlock_key: bytes = field(default=b"", repr=False)
    """A key of 32 bytes that encrypts the managers' keys on disk; empty if autolock is off."""
    level: int = LEVEL
    """The feature level (core.levels) that all managers support. A stored 0 means 1."""
    address_pools: tuple[str, ...] = ()
    """The ranges of the networks' subnets; empty for the default range."""
    subnet_size: int = 0
    """A prefix length; 0 for the default length."""
    data_path_port: int = 0
    """0 for the default port."""
    former_nodes: tuple[NodeSpec, ...] = ()
    """After a restore: the labels of the nodes that have not joined again, each with the hostname as `name`."""


@dataclass(frozen=True, slots=True)
class Secret:
    """One version of a secret. The secret's name refers to the newest version."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: SecretSpec = field(default_factory=SecretSpec)
    revision: int = 1
    superseded_by: str = ""
    """The id of the next version, if any."""


@dataclass(frozen=True, slots=True)
class Config:
    """Like Secret, but users can read the data."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ConfigSpec = field(default_factory=ConfigSpec)
    revision: int = 1
    superseded_by: str = ""


@dataclass(frozen=True, slots=True)
class Network:
    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NetworkSpec = field(default_factory=NetworkSpec)
    vni: int = 0
    """0 until the allocator has assigned it."""
    subnets: tuple[Subnet, ...] = ()
    error: str = ""
    """Why the allocator cannot assign a subnet."""
    removed: bool = False
    """Whether a user has removed the network. The object is deleted after the network's last task has ended."""


@dataclass(frozen=True, slots=True)
class AttachedContainer:
    """A container that belongs to no service, but is in networks of the cluster."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    node_id: str = ""
    container_id: str = ""
    """Empty until the engine has created the container."""
    name: str = ""
    stopped: bool = False
    """A stopped container keeps its addresses, but its names do not resolve."""
    networks: tuple[NetworkReference, ...] = ()
    requested: tuple[NetworkAddress, ...] = ()
    """The addresses that the user has chosen."""
    addresses: tuple[NetworkAddress, ...] = ()
    """Reserved until the container is removed."""
    error: str = ""
    """Why the allocator cannot assign the addresses."""

    @property
    def network_ids(self) -> frozenset[str]:
        return frozenset(reference.network_id for reference in self.networks)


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

    def repository(self, name: str) -> str:
        return f"{self.spec.url.rstrip('/')}/{name}"


@dataclass(frozen=True, slots=True)
class Image:
    """One build of an image that the cluster stores. The name and the digest together are unique."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ImageSpec = field(default_factory=ImageSpec)
    tags: tuple[str, ...] = ()
    """A tag belongs to at most one image of a name."""
    pushed_at: int = 0
    """When a user last pushed this image."""
    holders: tuple[ImageHolder, ...] = ()
    key: bytes = field(default=b"", repr=False)
    """Signs the tickets with which nodes fetch the blobs."""


@dataclass(frozen=True, slots=True)
class HostPath:
    """A path on the nodes that services mount. The record of a folder with a home outlives its services."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: HostPathSpec = field(default_factory=HostPathSpec)
    since: int = 0
    """When the nodes were told to check the path; 0 while no service uses it."""
    is_checked: bool = False
    """Whether all nodes that were ready have reported since then."""
    is_complete: bool = False
    """Whether also the nodes that were down have reported."""
    node_id: str = ""
    """The home. Without `is_home`, a node that has had content or has created the folder."""
    hostname: str = ""
    state: PathState = field(default_factory=PathState)
    """What that node reported when it last had the data."""
    is_home: bool = False
    """Whether tasks run only on nodes that see the folder of `node_id`."""
    is_creating: bool = False
    """Whether that node must still create the folder."""
    targets: Mapping[str, str] = field(default_factory=dict)
    """Maps the names of the services that last wrote the path to the targets of their mounts."""


@dataclass(frozen=True, slots=True)
class Router:
    """The router's settings and keys. A cluster has at most one such object, and keeps it after the last route."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: RouterSpec = field(default_factory=RouterSpec)
    acme_account: AcmeAccount | None = None
    default_image: str = ""
    """The reference of the image that a leader has made from its host's HAProxy."""
    image_error: str = ""
    """Why the leader's last attempt to make a missing image has failed."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """The certificate of a host name, the root of the internal authority, or the last valid content of secrets."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: CertificateSpec = field(default_factory=CertificateSpec)
    is_used: bool = False
    """Whether a route needs the certificate. Only then is it issued and renewed."""
    chain: bytes = b""
    """PEM, with the host's certificate first. Empty until it is issued."""
    key: bytes = field(default=b"", repr=False)
    """PEM."""
    names: tuple[str, ...] = ()
    """The host names in the certificate."""
    not_before: int = 0
    not_after: int = 0
    renew_at: int = 0
    """0 if a new certificate is needed at once."""
    directory: str = ""
    """The ACME directory that has issued `chain`."""
    order: PendingOrder | None = None
    error: str = ""
    """Why the latest attempt has failed. An earlier `chain` is still served."""
    is_blocked: bool = False
    """Whether only the user can remove the cause of `error`."""
    failures: int = 0
    """The number of failed attempts since the last success."""
    next_attempt: int = 0
    """The end of the backoff."""


@dataclass(frozen=True, slots=True)
class Release:
    """One deployment or rollback of a stack. Its progress follows from `Service.release` and from the tasks."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    number: int = 0
    state: str = ""
    """A `core.settings.releases.State`."""
    options: ReleaseOptions = field(default_factory=ReleaseOptions)
    services: tuple[ReleasedService, ...] = ()
    """All services of the stack, each after those that it waits for."""
    specs: bytes = field(default=b"", repr=False)
    """The compressed `ReleaseSpecs`. They never change, but are dropped with `has_specs`."""
    has_specs: bool = False
    pins: tuple[str, ...] = ()
    """The references of the cluster's images, and the ids of the secrets and configs, that the specs need."""
    earlier_pins: tuple[str, ...] = ()
    """The same for the earlier specs."""
    objects: tuple[ReleasedObject, ...] = ()
    is_rollback: bool = False
    rollback_to: int = 0
    undoes: int = 0
    """The number of the release whose changes a rollback without a number undoes."""
    previous: int = 0
    """The number of the last release that had succeeded before this one."""
    cause: ReleaseCause | None = None
    revert_cause: ReleaseCause | None = None
    """Why the revert has failed."""
    ended_at: int = 0
    """Set when an ended release is changed. Until then, its last change is its end."""
    expiry: Expiry | None = None
    """Counts only in the stack's newest release."""

    @property
    def name(self) -> str:
        return f"{self.stack}/{self.number}"


@dataclass(frozen=True, slots=True)
class ReleaseResult:
    """The response to a `ReleaseRequest`."""

    outcome: str = ""
    """A `core.settings.releases.Outcome`."""
    release: Release | None = None
    objects: tuple[ReleasedObject, ...] = ()
    skipped: tuple[str, ...] = ()
    """The one-shot services that a rollback leaves alone."""


@dataclass(frozen=True, slots=True)
class Notifier:
    """A receiver of messages. `alerts` and `queue` change together, so a new leader continues where the last ended."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NotifierSpec = field(default_factory=NotifierSpec)
    alerts: tuple[Alert, ...] = ()
    queue: tuple[Notification, ...] = ()
    """The messages that the receiver has not accepted yet, oldest first."""
    dropped: int = 0
    """The number of messages before the first of `queue` that were dropped because it was full."""
    error: str = ""
    """Why the latest attempt has failed."""
    sent_at: int = 0
    """When the receiver last accepted a message. For a heartbeat: the first of its successes in a row."""


@dataclass(frozen=True, slots=True)
class Team:
    """Owns stacks by their names. Its policy binds these stacks, whoever deploys them."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: TeamSpec = field(default_factory=TeamSpec)


@dataclass(frozen=True, slots=True)
class User:
    """A person or a CI system that uses the gateway."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: UserSpec = field(default_factory=UserSpec)
    tokens: tuple[Token, ...] = ()
    subject: str = ""
    """See `TokenChange.subject`."""
    id_tokens: tuple[Token, ...] = ()
    """The ID tokens that were used, and have not expired."""


@dataclass(frozen=True, slots=True)
class Gateway:
    """The settings of the managers' HTTPS port. A cluster has one such object while the gateway is enabled."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: GatewaySpec = field(default_factory=GatewaySpec)


StoreObject = (
    Cluster
    | Node
    | Service
    | Task
    | Secret
    | Config
    | Network
    | AttachedContainer
    | Volume
    | BackupTarget
    | Image
    | HostPath
    | Router
    | Certificate
    | Release
    | Notifier
    | Team
    | User
    | Gateway
)
