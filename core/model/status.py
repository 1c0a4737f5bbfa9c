"""Reports of nodes, and the progress of updates and jobs. Times are nanoseconds since the epoch; 0 means no time."""

from dataclasses import dataclass, field
from enum import StrEnum

from core.formats import FORMAT
from core.model.spec import Binding, Platform, PortConfig, Resources
from core.model.states import NodeState, Protocol, Reachability, ReadyState, Silence, TaskState, UpdateState


@dataclass(frozen=True, slots=True)
class Plugin:
    type: str = ""
    name: str = ""


class ReportCode(StrEnum):
    """Nodes send these values, so they never change."""

    HOST = "host"
    """A setting of the host can disturb any network."""
    NETWORK = "network"
    """The host loses packets of the networks with the `ids`."""
    DATA_PATH = "data-path"
    """VXLAN packets do not pass between this node and the nodes with the `ids`. No ids: none that it probes."""
    REPAIR = "repair"
    """The node has removed or moved damaged data."""
    DISK = "disk"
    """A disk is almost full, or will soon be full."""
    HUNG_DISK = "hung-disk"
    """A disk completes no writes."""
    HUNG_ENGINE = "hung-engine"
    """The engine does not respond."""
    HUNG_SHARE = "hung-share"
    """The file server of a volume does not respond. The `ids` have the volume's name."""
    LARGE_PACKETS = "large-packets"
    """Like DATA_PATH, but small packets pass."""
    PACKET_LOSS = "packet-loss"
    """Like DATA_PATH, but some packets pass."""
    RELAY_PORT = "relay-port"
    """This node cannot connect to the relays of the nodes with the `ids`."""
    NO_INGRESS = "no-ingress"
    """This node cannot set up the ingress network, so probes say nothing about the paths to it."""


LINK_FAULTS = (ReportCode.LARGE_PACKETS, ReportCode.DATA_PATH, ReportCode.NO_INGRESS)
"""Without ids, these reports show that the fault is the node's own, not that of a partner."""
MTU_REMEDY = (
    "find the path's MTU with `tracepath`, and repair the link or the firewall that drops them; or create the "
    "networks, also `ingress`, with the option com.docker.network.driver.mtu at 150 below the path's MTU"
)


class Shortage(StrEnum):
    """A resource that a node has almost used up. Nodes send these values, so they never change."""

    DISK = "disk"
    INODES = "inodes"
    MEMORY = "memory"
    PIDS = "pids"


CPU = "cpu"
"""The resource of an Overload that is no Shortage, because busy CPUs do not change scheduling."""


@dataclass(frozen=True, slots=True)
class Overload:
    """A resource of a node that is almost used up, and the service without a limit that has taken most of it."""

    resource: str = ""
    """Shortage.MEMORY, Shortage.PIDS or CPU."""
    service_id: str = ""
    """Empty if no such service has a large share."""
    used: int = 0
    """What the service's tasks on the node have taken: bytes, process ids or nano-CPUs."""
    total: int = 0
    is_prolonged: bool = False
    """Whether the service has saturated the CPUs for an hour."""

    @property
    def share(self) -> float:
        """The service's part, from 0 to 1."""
        return self.used / max(1, self.total)


@dataclass(frozen=True, slots=True)
class NodeReport:
    """A problem that a node has found."""

    code: str = ""
    """A ReportCode."""
    message: str = ""
    """With advice."""
    ids: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class UsedPort:
    """A TCP port on which another program of a node's host listens."""

    port: int = 0
    address: str = ""
    is_ssh: bool = False


@dataclass(frozen=True, slots=True)
class HostUse:
    """The numbers that other programs have taken on a node's host."""

    ports: tuple[UsedPort, ...] = ()
    """Those of SSH servers, and those among the automatic ports."""
    vnis: tuple[int, ...] = ()
    """The ids of VXLAN devices."""


@dataclass(frozen=True, slots=True)
class NodeDescription:
    """Nodes describe themselves, so these fields must not be used for access control."""

    hostname: str = ""
    platform: Platform = field(default_factory=Platform)
    resources: Resources = field(default_factory=Resources)
    engine_version: str = ""
    engine_labels: frozendict[str, str] = frozendict()
    plugins: tuple[Plugin, ...] = ()
    engine_error: str = ""
    """Why the node cannot run tasks."""
    certificate_issuer: str = ""
    """The SHA-256 digest (hex) of the root certificate (DER) that signed the node's certificate."""
    trust_root: str = ""
    """The SHA-256 digest (hex) of the root certificates (PEM) that the node trusts."""
    format: int = FORMAT
    """That of the node's version."""
    data_path_addr: str = ""
    """The address for VXLAN packets; if empty, the advertised address."""
    network_features: tuple[str, ...] = ()
    """Features that the node's kernel supports, such as `overlay` and `ipv6`."""
    network_problems: tuple[str, ...] = ()
    """Problems that can disturb networks, with advice."""
    host_subnets: tuple[str, ...] = ()
    """The subnets of the node's host, except subnets of containers. The cluster's networks must not overlap with these
    subnets."""
    version: str = ""
    """The node's version of pyswarm; empty before 0.3.0."""
    volume_features: tuple[str, ...] = ()
    """The node's programs for copies of volumes (see `core.settings.volumes.RSYNC`)."""
    host_routes: tuple[str, ...] = ()
    """Other subnets to which the node's host has routes. The cluster's networks avoid them if they can."""
    daemon_errors: tuple[str, ...] = ()
    """Failures of the daemon's background work."""
    engine_features: tuple[str, ...] = ()
    """The runtimes and the kinds of devices that the node's engine offers (see core.settings.run_options)."""
    encryption_problem: str = ""
    """Why the node lacks the network feature `wireguard`, with advice. It matters only for encrypted networks."""
    reports: tuple[NodeReport, ...] = ()
    """The `network_problems` with their codes, recent repairs, full disks and hangs."""
    shortages: tuple[str, ...] = ()
    """Values of Shortage."""
    overloads: tuple[Overload, ...] = ()
    far_nodes: frozendict[str, int] = frozendict()
    """The round trips (ns) to those of the node's partners that are far away, by hostname."""
    host_use: HostUse = field(default_factory=HostUse)

    @property
    def has_other_version(self) -> bool:
        return self.format != FORMAT


@dataclass(frozen=True, slots=True)
class NodeStatus:
    state: NodeState = NodeState.UNKNOWN
    message: str = ""
    addr: str = ""
    """Without port."""
    down_since: int = 0
    """When the node was marked as down; 0 in other states."""
    silence: Silence = Silence.NONE
    relay_responds: bool = False
    """Whether the relay of a silent node responds, so that only its daemon is silent. See `may_extend_grace`."""
    probation_end: int = 0
    """Set for a short time after the return of a node with members of a quorum. It may yet report their end."""


@dataclass(frozen=True, slots=True)
class ManagerStatus:
    """Only `addr` is stored; the control API adds the other fields."""

    addr: str = ""
    """host:port of the Raft and control server."""
    leader: bool = False
    reachability: Reachability = Reachability.UNKNOWN
    has_other_version: bool = False
    """Whether it has stated another version than the leader's when it last connected."""


@dataclass(frozen=True, slots=True)
class PortError:
    published_port: int = 0
    message: str = ""
    protocol: Protocol = Protocol.TCP
    host_ip: str = ""
    takeover: str = ""
    """A `core.settings.port_handover.Takeover`, if this is no error but the report of a takeover."""
    owner: str = ""
    """The program for which the node keeps the port free. The message then says how to hand the port over."""

    @property
    def binding(self) -> Binding:
        return Binding(self.protocol, self.published_port, self.host_ip)


@dataclass(frozen=True, slots=True)
class UpdateFailure:
    text: str = ""
    """The end of the update's message, such as `due to failure or early termination of task ID: CAUSE`."""
    task_id: str = ""
    """Empty if a canary update has had too many errors."""
    cause: str = ""


@dataclass(frozen=True, slots=True)
class UpdateDetails:
    """Holds the facts in the message of an update, so that no program has to parse it."""

    summary: str = ""
    """The message without what the update waits for. A completed automatic rollback keeps that of its start."""
    failure: UpdateFailure | None = None
    is_requested: bool = False
    """Whether a user or a release has requested this rollback."""


@dataclass(frozen=True, slots=True)
class UpdateStatus:
    state: UpdateState = UpdateState.UNKNOWN
    started_at: int = 0
    completed_at: int = 0
    message: str = ""
    is_for_sidecars: bool = False
    """Whether only sidecars have changed. An automatic rollback then keeps this service's spec."""
    details: UpdateDetails | None = None
    """None if the status has no message."""


@dataclass(frozen=True, slots=True)
class PoolMove:
    """The early stop of a switch's old tasks that connection pools use. See `manager.releases.switch.pools`."""

    task_ids: tuple[str, ...] = ()
    moved_at: int = 0
    """When the last of them had stopped; 0 until then."""


@dataclass(frozen=True, slots=True)
class Trial:
    """The progress of a switch or a canary update: new tasks run beside the old ones, which have `previous_spec`."""

    old_version: int = 0
    """The spec version of replacements for old tasks."""
    step: int = 0
    """The index of the current step, from 0."""
    share: int = 0
    """The percentage of requests that new tasks get. It is the previous step's share until the step's tasks run."""
    step_started_at: int = 0
    """When the step's share took effect; 0 while the step's tasks start."""
    requests: int = 0
    """The new tasks' requests in this step. The counts are stored only now and then, so they can be too low."""
    errors: int = 0
    """How many of these requests had a 5xx response or a failed connection."""
    old_requests: int = 0
    """A step with a share of 100% keeps the old tasks' counts from before it."""
    old_errors: int = 0
    aborts: int = 0
    """How often clients of the new tasks have left before the end of a response."""
    old_aborts: int = 0
    is_switch: bool = False
    """Whether a release replaces all tasks in one step. The share is then 0 or 100, and applies to all clients."""
    old_clients: tuple[str, ...] = ()
    """The ids of the other tasks that the release replaces. They keep reaching the old tasks after the switch."""
    old_clients_reach_standby: bool = False
    """Whether `old_clients` are those of a superseded switch, and reach the tasks with `Task.is_standby`."""
    pools: PoolMove | None = None


@dataclass(frozen=True, slots=True)
class JobStatus:
    iteration: int = 0
    """The index of the job's latest run, from 0. Each update starts a new run."""
    last_execution: int = 0


@dataclass(frozen=True, slots=True)
class HiddenFiles:
    """Files that a task's image has changed or added, and that a volume at their folder hides."""

    volume: str = ""
    target: str = ""
    count: int = 0
    example: str = ""
    """The path of one of them, below `target`."""


@dataclass(frozen=True, slots=True)
class ContainerStatus:
    container_id: str = ""
    pid: int = 0
    exit_code: int = 0
    address: str = ""
    """The address on the node's bridge."""
    image_volumes: tuple[str, ...] = ()
    """The paths of the image's `VOLUME` instructions."""
    killed_after: int = 0
    """The grace period (ns), if the container had not stopped by its end and was killed; else 0."""
    hidden_files: tuple[HiddenFiles, ...] = ()
    was_interrupted: bool = False
    """Whether its engine, its host or a user has ended it."""
    stop_signal: str = ""
    """The signal that the spec or the image's `STOPSIGNAL` names; empty if neither does."""
    has_own_init: bool = False
    """Whether the entrypoint is an init program. Some of them refuse to run below another one."""
    handles_stop: bool = False
    """Whether the first process of a killed container had a handler for the stop signal."""


@dataclass(frozen=True, slots=True)
class Readiness:
    """The latest check of a task's ports (core.settings.ready)."""

    state: ReadyState = ReadyState.NOT_LISTENING
    port: int = 0
    """The port to which `state` refers; 0 if the service names none."""
    address: str = ""
    """With WRONG_ADDRESS: the address of the socket."""
    http_status: int = 0
    """With SERVER_ERROR."""
    open_ports: tuple[int, ...] = ()
    """The TCP ports that accept clients."""
    udp_ports: tuple[int, ...] = ()
    """The published UDP ports that accepted clients when the node first found one open."""
    is_udp: bool = False
    """Whether `port` is a UDP port."""


class StatusCode(StrEnum):
    """Identifies the message or error of a task's status. Nodes send these values, so they never change."""

    WAITS_FOR_SLOT = "waits-for-slot"
    """The task of an ordered service waits for the slot before its own."""
    WAITS_FOR_DATA = "waits-for-data"
    """No node can take the task with its volumes."""
    NEVER_PLACED = "never-placed"
    """The task was stopped before it had a node."""
    REJECTED_BY_MANAGER = "rejected-by-manager"
    EXITED = "exited"
    """The process has ended with an exit code other than 0, and the node knows no cause."""
    OUT_OF_MEMORY = "out-of-memory"
    HOST_RESTARTED = "host-restarted"
    REMOVED = "removed"
    """Another program has removed the container or its network."""


@dataclass(frozen=True, slots=True)
class TaskStatus:
    timestamp: int = 0
    state: TaskState = TaskState.NEW
    message: str = ""
    err: str = ""
    container: ContainerStatus | None = None
    ports: tuple[PortConfig, ...] = ()
    """Only host-mode ports."""
    started_at: int = 0
    """By the node's clock, like `timestamp`."""
    readiness: Readiness | None = None
    """Set if the service has the label `pyswarm.ready`. It stays after the task's end."""
    shortage: str = ""
    """The Shortage of the node when the task failed, if any."""
    start_failed: bool = False
    """Whether the node has created the container, but could not start its process."""
    has_written: bool = False
    """Whether the node has found that the task wrote to its volume or folder while it started."""
    is_converting: bool = False
    """Whether the starting task has written, and does not listen yet."""
    has_pool: bool = False
    """Whether other containers have kept sending requests on open connections since the switch to new tasks."""
    evicted_memory: int = 0
    """The bytes that the task used, if its node has ended it for lack of memory; else 0."""
    is_host_oom: bool = False
    """Whether the task was killed for its node's memory, and not for its own limit."""
    fetched_at: int = 0
    """When the node last reported that the task's images were arriving, by its clock. It stays after they have."""
    code: str = ""
    """A StatusCode; empty for most statuses."""
    output: str = ""
    """The last lines of a smoke test that has failed, without its secrets and variables."""

    @property
    def killed_after(self) -> int:
        return self.container.killed_after if self.container else 0

    @property
    def was_interrupted(self) -> bool:
        return self.container is not None and self.container.was_interrupted
