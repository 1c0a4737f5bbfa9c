"""A task, as the managers store it. Times are nanoseconds since the epoch; 0 means none."""

from dataclasses import dataclass, field

from core.model.meta import Meta
from core.model.network import NetworkAddress
from core.model.spec import GenericResource, LogDriver, PortConfig, TaskSpec
from core.model.states import TaskState
from core.model.status import TaskStatus
from core.model.volumes import VolumeClaim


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
    rejections: int = 0
    """How many of the last ones in a row were rejected by their nodes."""
    excused: int = 0
    """How many of them were excused."""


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
    """Whether a task with the same spec has run before, unless a release has yet to prove that spec."""
    ports: tuple[int, ...] = ()
    """The open ports of that running task, if the label names no port."""
    udp_ports: tuple[int, ...] = ()
    """The UDP ports that other tasks had opened. The task must open those of them that it publishes."""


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
    is_excused: bool = False
    """Whether the task's failure does not count against its release. See `manager.orchestrator.retries`, and `refill`
    in `manager.releases.restarts`."""
    is_on_trial: bool = False
    """Whether the task is a new task of a switch or canary update, and was not promoted. See `Service.trial`."""
    scheduled_at: int = 0
    """The scheduled time of the cron job's run to which the task belongs."""
    main: MainTask | None = None
    """Set if the task is a sidecar."""
    peers: Peers | None = None
    log_limit: int = 0
    """The cluster's limit for the task's log, in bytes; 0 for none."""
    is_safe: bool = False
    """Whether its service had the release policy `safe` when the task was allocated."""
    is_unproved: bool = False
    """Whether its release or update has yet to pass, so that it is the first to die for memory."""
    release_id: str = ""
    """The release with smoke tests that has started the task. Its tasks reach each other before clients do."""
    is_untested: bool = False
    """Whether the task gets no clients before its release's smoke tests have passed."""
    withheld_until: int = 0
    """When an untested task gets the clients anyway. Set once no other task serves them."""
    is_leaving: bool = False
    """Whether the task only runs on until another task of its slot does. See `manager.orchestrator.moves`."""
    is_standby: bool = False
    """Whether the task has the last proved version, and only waits for a revert. See `manager.releases.switch`."""
    is_bypassed: bool = False
    """Whether clients go to the service's other tasks, because this task's node is down or impaired."""
    stop_reason: str = ""
    """Why the managers have stopped the task: a `core.settings.stops.StopReason`."""
    replaces: str = ""
    """The id of the task whose stop this one awaits, and whose reserved room it may share. Empty once it may start."""
    hostname: str = ""
    """The host name that belongs to the task's data. Empty if the spec or the executor decides."""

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
