"""Specs: the state that users request. Durations are whole nanoseconds, sizes are bytes, CPUs are nano-CPUs.

Several objects can share one spec, so do not change the mappings in a spec. `None` means that the user gave no value.
Do not replace it by the default, because the API returns a spec as it was sent.
"""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from core.host_addresses import with_address
from core.model.container import ContainerSpec
from core.model.network import NetworkReference
from core.model.states import (
    Availability,
    DependencyCondition,
    EndpointMode,
    FailureAction,
    Protocol,
    PublishMode,
    RestartCondition,
    Role,
    ServiceMode,
    UpdateOrder,
)


@dataclass(frozen=True, slots=True)
class Platform:
    """The platform of an image or a node. An empty field matches every value."""

    architecture: str = ""
    os: str = ""


@dataclass(frozen=True, slots=True)
class GenericResource:
    """A user-defined resource of a node: one named resource (`id`), or a number of equal resources (`value`)."""

    kind: str = ""
    id: str = ""
    value: int = 0


@dataclass(frozen=True, slots=True)
class Resources:
    nano_cpus: int = 0
    memory_bytes: int = 0
    generic: tuple[GenericResource, ...] = ()
    pids: int = 0
    """The maximum number of processes, for limits only; 0 is unlimited."""


@dataclass(frozen=True, slots=True)
class ResourceRequirements:
    limits: Resources | None = None
    reservations: Resources | None = None
    swap_bytes: int | None = None
    """The amount of swap that a container may use in addition to its memory limit; -1 is unlimited."""
    memory_swappiness: int | None = None


@dataclass(frozen=True, slots=True)
class RestartPolicy:
    condition: RestartCondition = RestartCondition.ANY
    delay: int | None = None
    max_attempts: int = 0
    """The maximum number of restarts in a slot; 0 is unlimited."""
    window: int | None = None
    """The period in which restarts count towards `max_attempts`; None and 0 count all restarts."""


@dataclass(frozen=True, slots=True)
class Placement:
    constraints: tuple[str, ...] = ()
    platforms: tuple[Platform, ...] = ()
    preferences: tuple[str, ...] = ()
    """Labels such as `node.labels.zone`, the most important first. Tasks are spread over the labels' values."""
    max_replicas: int = 0
    """The maximum number of the service's tasks on a node; 0 is unlimited."""


@dataclass(frozen=True, slots=True)
class LogDriver:
    name: str = ""
    options: frozendict[str, str] = frozendict()


class _Labelled:
    """Has the cache of `core.settings.service.settings_of`. It is no field, so it is not compared, copied or stored."""

    __slots__ = ("parsed_labels",)
    parsed_labels: Any


@dataclass(frozen=True, slots=True)
class TaskSpec(_Labelled):
    container: ContainerSpec = field(default_factory=ContainerSpec)
    resources: ResourceRequirements | None = None
    restart: RestartPolicy | None = None
    placement: Placement | None = None
    force_update: int = 0
    runtime: str = ""
    log_driver: LogDriver | None = None
    service_labels: frozendict[str, str] = field(default=frozendict(), compare=False)
    """The service's labels, for templates. A change of these labels does not replace tasks."""
    node_networks: tuple[str, ...] = ()
    """The node's own network for the containers: `("host",)` or `("bridge",)`. If empty, containers without any
    network of the cluster use `bridge`."""
    networks: tuple[NetworkReference, ...] = ()
    """The cluster's networks for the containers."""


class Binding(NamedTuple):
    """Where a published port answers."""

    protocol: Protocol
    port: int
    host_ip: str = ""

    def __str__(self) -> str:
        return f"{with_address(self.host_ip, self.port)}/{self.protocol.name.lower()}"


@dataclass(frozen=True, slots=True)
class PortConfig:
    name: str = ""
    protocol: Protocol = Protocol.TCP
    target_port: int = 0
    published_port: int = 0
    """The port on the nodes. In a spec, 0 means an automatic port: the allocator chooses it in ingress mode, and the
    Docker Engine in host mode."""
    publish_mode: PublishMode = PublishMode.INGRESS
    host_ip: str = ""
    """The port answers only on this address of the nodes; see core.host_addresses."""

    @property
    def binding(self) -> Binding:
        return Binding(self.protocol, self.published_port, self.host_ip)


@dataclass(frozen=True, slots=True)
class EndpointSpec:
    mode: EndpointMode = EndpointMode.VIP
    ports: tuple[PortConfig, ...] = ()


@dataclass(frozen=True, slots=True)
class UpdateConfig:
    parallelism: int = 1
    """The number of slots that are updated at a time; 0 is all."""
    delay: int = 0
    failure_action: FailureAction = FailureAction.PAUSE
    monitor: int | None = None
    """How long a new task is monitored for failure after its start; None and 0 are Docker's default, 5 s."""
    max_failure_ratio: float = 0.0
    order: UpdateOrder = UpdateOrder.STOP_FIRST


@dataclass(frozen=True, slots=True)
class ServiceDependency:
    """Another service that a new service waits for."""

    service: str = ""
    """The name of the other service."""
    condition: DependencyCondition = DependencyCondition.SERVICE_STARTED
    required: bool = False
    """If false, the dependency is ignored while its condition cannot be fulfilled."""


@dataclass(frozen=True, slots=True)
class ServiceSpec(_Labelled):
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    task: TaskSpec = field(default_factory=TaskSpec)
    mode: ServiceMode = ServiceMode.REPLICATED
    replicas: int | None = None
    """The number of tasks of a replicated service; None is 1."""
    total_completions: int | None = None
    """The number of tasks of a replicated job that have to complete; None is `max_concurrent`."""
    max_concurrent: int | None = None
    """The number of tasks of a replicated job that may run at a time; None is 1."""
    update: UpdateConfig | None = None
    rollback: UpdateConfig | None = None
    endpoint: EndpointSpec | None = None
    networks_outside_task: bool = False
    """Whether the client sent the networks in the field `Networks`, not in `TaskTemplate.Networks`."""
    depends_on: tuple[ServiceDependency, ...] = ()
    """The services that must be in certain states before the first tasks of this service start."""

    @property
    def concurrency(self) -> int:
        """The number of tasks of a replicated job that may run at a time."""
        return 1 if self.max_concurrent is None else self.max_concurrent

    @property
    def completions(self) -> int:
        """The number of tasks of a replicated job that have to complete."""
        return self.concurrency if self.total_completions is None else self.total_completions


@dataclass(frozen=True, slots=True)
class NodeSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    role: Role = Role.WORKER
    """The requested role. `Node.role` is the role in the node's certificate."""
    availability: Availability = Availability.ACTIVE


@dataclass(frozen=True, slots=True)
class ClusterSpec:
    name: str = "default"
    labels: frozendict[str, str] = frozendict()
    task_history_limit: int = 5
    """The number of task objects to keep for each slot, including the current task; a negative number keeps all."""
    heartbeat_period: int = 1_000_000_000
    node_cert_expiry: int = 90 * 24 * 3600 * 1_000_000_000
    snapshot_interval: int = 10_000
    """The number of Raft log entries between snapshots."""
    keep_old_snapshots: int = 0
    """The number of snapshots that a manager keeps in addition to the latest snapshot."""
    auto_lock: bool = False
    """Whether the managers' keys on disk are encrypted with the unlock key."""
    log_driver: LogDriver | None = None
    """The log driver of tasks whose spec has none."""
    force_rotate: int = 0
    """A changed number starts the rotation to a new root certificate."""
    log_entries_for_slow_followers: int = 0
    """This and the next two fields are settings of Docker's Raft. They have no effect here. If a field is 0,
    the API shows Docker's default."""
    election_tick: int = 0
    heartbeat_tick: int = 0
    volume_placement: str = ""
    """The default `core.settings.volumes.Policy`. Empty means `pin`."""
    image_cache: str = ""
    """`on` if the cluster keeps copies of the images that tasks pull from registries; else `off` or empty."""
    encrypt_networks: bool | None = False
    """Whether new networks are encrypted, unless they have the option `encrypted=false`. False is the user's choice.

    None means that the conversion of the plain networks is due, as in the clusters of earlier versions. In a request,
    it means the default, or no change.
    """
    release_policy: str = ""
    """`safe`, else `swarm` or empty. Clients choose the defaults of a deployment by it."""
    release_history: int | None = None
    """The number of each stack's successful releases that a rollback can restore; None is 0."""
    log_limit: int | None = None
    """The bytes at which a task's log is rotated, unless something else limits it; 0 is off. None if never set."""
    backup: str = ""
    """The plan of the cluster's own backups, like that of a volume; `off` or empty for none."""
    backup_check: int | None = None
    """The interval of the checks of backup targets; 0 is off, and None the default."""
    node_grace_period: int | None = None
    """How long a task that must not run twice waits for its node when that is down; None is the default."""


@dataclass(frozen=True, slots=True)
class SecretSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    data: bytes = field(default=b"", repr=False)
    templating: str = ""


@dataclass(frozen=True, slots=True)
class ConfigSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    data: bytes = field(default=b"", repr=False)
    templating: str = ""
