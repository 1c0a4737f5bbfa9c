"""Services, their tasks, secrets and configs, and the releases of stacks."""

from typing import NotRequired, TypedDict

from pyswarm.common.api.base import Labels, Meta, Version
from pyswarm.common.api.hazards import Origin
from pyswarm.common.api.monitoring import Finding
from pyswarm.common.api.networks import Attachment
from pyswarm.common.api.specs import EndpointSpec, GenericResource, Port, SecretSpec, ServiceSpec, TaskSpec

VirtualIP = TypedDict("VirtualIP", {"NetworkID": str, "Addr": str})


class Endpoint(TypedDict, total=False):
    Spec: EndpointSpec
    Ports: list[Port]
    VirtualIPs: list[VirtualIP]


class UpdateStatus(TypedDict, total=False):
    State: str
    StartedAt: str
    CompletedAt: str
    Message: str


Iteration = TypedDict("Iteration", {"Index": int}, total=False)
JobStatus = TypedDict("JobStatus", {"JobIteration": Iteration, "LastExecution": str}, total=False)
TaskCounts = TypedDict("TaskCounts", {"RunningTasks": int, "DesiredTasks": int, "CompletedTasks": int}, total=False)


class Canary(TypedDict):
    Step: int
    Steps: list[int]
    Share: int
    StepStartedAt: NotRequired[str]
    Requests: int
    Errors: int
    Aborts: int
    OldRequests: int
    OldErrors: int
    OldAborts: int


class CronRun(TypedDict, total=False):
    Iteration: int
    ScheduledAt: str
    StartedAt: str
    Result: str
    EndedAt: str
    Message: str
    Manual: bool


DroppedTimes = TypedDict("DroppedTimes", {"First": str, "Last": str, "Count": int, "Reason": str})


class Cron(TypedDict):
    Schedule: str
    Timezone: str
    Overlap: str
    Deadline: int
    Timeout: NotRequired[int]
    Paused: bool
    NextTimes: list[str]
    Run: NotRequired[CronRun]
    PreviousRun: NotRequired[CronRun]
    LastSuccess: NotRequired[CronRun]
    LastFailure: NotRequired[CronRun]
    Skipped: NotRequired[DroppedTimes]
    Missed: NotRequired[DroppedTimes]
    Overlaps: int


AutoscaleStep = TypedDict("AutoscaleStep", {"Time": str, "From": int, "To": int, "Reason": str})


class Autoscale(TypedDict):
    Minimum: int
    Maximum: int
    DownAfter: int
    LastStep: NotRequired[AutoscaleStep]


class Rebalance(TypedDict):
    MaxUnavailable: int
    Order: str
    Moved: int
    StartedAt: str
    CompletedAt: NotRequired[str]
    Error: NotRequired[str]


Workload = TypedDict("Workload", {"Cron": Cron, "Autoscale": Autoscale}, total=False)


class Service(Meta, Workload):
    Spec: ServiceSpec
    PreviousSpec: NotRequired[ServiceSpec]
    Endpoint: Endpoint
    UpdateStatus: NotRequired[UpdateStatus]
    JobStatus: NotRequired[JobStatus]
    ServiceStatus: NotRequired[TaskCounts]
    Canary: NotRequired[Canary]
    Rebalance: NotRequired[Rebalance]
    Error: NotRequired[str]
    Blocked: NotRequired[str]
    Stopped: NotRequired[bool]


class ChangedService(TypedDict):
    """The part of a service that a command has after it has created the service, or before it has updated it."""

    ID: str
    Spec: ServiceSpec
    UpdateStatus: NotRequired[UpdateStatus]


class ContainerStatus(TypedDict, total=False):
    ContainerID: str
    PID: int
    ExitCode: int
    ImageVolumes: list[str]
    KilledAfter: int


PortStatus = TypedDict("PortStatus", {"Ports": list[Port]}, total=False)


class Readiness(TypedDict, total=False):
    State: str
    Port: int
    Address: str
    Status: int
    OpenPorts: list[int]
    UDPPorts: list[int]
    IsUDP: bool


class TaskStatus(TypedDict):
    Timestamp: str
    State: str
    Message: NotRequired[str]
    Err: NotRequired[str]
    Warning: NotRequired[str]
    ContainerStatus: NotRequired[ContainerStatus]
    PortStatus: PortStatus
    Readiness: NotRequired[Readiness]


MainTask = TypedDict("MainTask", {"ID": str, "Shares": list[str]})
TaskRun = TypedDict("TaskRun", {"JobIteration": Iteration, "ScheduledAt": str, "MainTask": MainTask}, total=False)


class BaseTask(TaskRun):
    ID: str
    CreatedAt: str
    ServiceID: str
    Slot: NotRequired[int]
    NodeID: NotRequired[str]
    Canary: NotRequired[bool]
    Status: TaskStatus
    DesiredState: str
    StopReason: NotRequired[str]
    Replaces: NotRequired[str]
    """The id of the task whose stop this one awaits."""


class ShortTask(BaseTask):
    Image: str


class TaskWithoutSpec(BaseTask):
    Version: Version
    UpdatedAt: str
    Labels: Labels
    NetworksAttachments: NotRequired[list[Attachment]]
    GenericResources: NotRequired[list[GenericResource]]


class Task(TaskWithoutSpec):
    Spec: TaskSpec


TaskName = TypedDict("TaskName", {"ID": str, "Name": str})


class Changes(TypedDict, total=False):
    """A line of `/pyswarm/watch`."""

    Tasks: list[ShortTask]
    Removed: list[str]
    Changed: list[str]
    Complete: bool


class RunMessage(TypedDict, total=False):
    """A message of the daemon in the stream of `/pyswarm/runs`."""

    Waiting: str
    TaskID: str
    Running: bool
    Sent: bool
    ExitCode: int
    Error: str


class Secret(Meta):
    """A secret or a config."""

    Revision: NotRequired[int]
    SupersededBy: NotRequired[str]
    Spec: SecretSpec


Comparison = TypedDict("Comparison", {"Same": bool, "ID": NotRequired[str]})


class ReleaseCause(TypedDict):
    Code: str
    Message: str
    Service: NotRequired[str]
    TaskID: NotRequired[str]
    Release: NotRequired[int]
    Output: NotRequired[str]
    """The last lines of a smoke test."""


class ReleaseProgress(TypedDict, total=False):
    Progress: str
    Running: int
    Desired: int
    WaitsFor: list[str]
    Switched: bool
    Testable: bool
    Pools: str
    Findings: list[Finding]


ReleaseSpecs = TypedDict("ReleaseSpecs", {"Spec": ServiceSpec, "Earlier": ServiceSpec}, total=False)


class UpdatePlan(TypedDict, total=False):
    """How a release replaces the tasks of a service. It has no `Method` if no task is replaced."""

    Method: str
    Why: str
    Key: str
    Outage: bool
    LacksRoom: bool
    MayLackMemory: bool
    IsStateful: bool
    Awaits: list[str]
    """The services that must be ready or complete first."""
    Follows: list[str]
    """The services that need the same room first."""
    Unplaceable: str
    Refilled: int
    """The number of replicas that start although their restart policy has left them off."""


class ReleasedService(ReleaseProgress, ReleaseSpecs):
    Name: str
    Action: str
    OneShot: NotRequired[bool]
    WasStopped: NotRequired[bool]
    """Whether the deployment has found the service stopped."""
    NotReverted: NotRequired[str]
    Volumes: NotRequired[list[str]]
    """After a failure, the volumes whose data the new image may have converted."""
    ReplacedVolumes: NotRequired[list[str]]
    """For a migration: the volumes whose data was replaced after its last run."""
    Conflict: NotRequired[str]
    """Why the service is removed before the others change."""
    Plan: NotRequired[UpdatePlan]
    SmokeTest: NotRequired[str]
    """For a smoke test: `not-needed`, `skipped`, `due`, `repeated` or `passed`."""
    AwaitsTests: NotRequired[bool]
    """Whether its new tasks get no clients before the smoke tests have passed."""
    Untested: NotRequired[str]
    """Why or when visitors can meet its new tasks before that."""


class ReleaseBackup(TypedDict):
    Volume: str
    Snapshot: NotRequired[str]


class WorsePath(TypedDict):
    """`Failed` of the path's `Requests` had the `Outcome`. The path is empty if the routers have not reported it."""

    Route: str
    Path: str
    Outcome: str
    Failed: int
    Requests: int
    FailedBefore: int
    RequestsBefore: int


class Evidence(TypedDict):
    """Counts the requests and paths of a release's watch, and names the worst paths."""

    Requests: int
    Paths: int
    WorsePaths: int
    Worst: list[WorsePath]
    Held: NotRequired[int]
    HoldFailures: NotRequired[int]


FirstFailure = TypedDict("FirstFailure", {"Number": int, "RestoreCommands": list[str]})


class Environment(TypedDict):
    Variables: dict[str, str]
    Undeployed: NotRequired[list[str]]


class ReleaseInputs(TypedDict):
    Files: list[str]
    Profiles: list[str]
    EnvFiles: list[str]
    StoredVariables: bool
    NamedFiles: bool
    Services: list[str]


class Release(TypedDict):
    """A release. That of a dry run is not stored, and lacks the keys of `Meta`."""

    ID: NotRequired[str]
    Version: NotRequired[Version]
    CreatedAt: NotRequired[str]
    UpdatedAt: NotRequired[str]
    Stack: str
    Number: int
    State: str
    By: str
    Revert: str
    EndedAt: NotRequired[str]
    ClientUser: NotRequired[str]
    ClientHost: NotRequired[str]
    Commit: NotRequired[str]
    CommitTime: NotRequired[int]
    Inputs: NotRequired[ReleaseInputs]
    Origin: NotRequired[Origin]
    Dirty: NotRequired[bool]
    Message: NotRequired[str]
    IsRollback: NotRequired[bool]
    IsRestart: NotRequired[bool]
    RollbackTo: NotRequired[int]
    Undoes: NotRequired[int]
    Restores: NotRequired[int]
    """The number of the release to which a rollback returns."""
    ImagesFrom: NotRequired[str]
    """The release whose images a promotion has taken, as `STACK/NUMBER`."""
    Previous: NotRequired[int]
    Cause: NotRequired[ReleaseCause]
    RevertCause: NotRequired[ReleaseCause]
    Services: list[ReleasedService]
    Backups: NotRequired[list[ReleaseBackup]]
    FirstFailure: NotRequired[FirstFailure]
    """The first release with backups since the last success, if that is an earlier one."""
    Evidence: NotRequired[Evidence]
    KeptWorse: NotRequired[bool]
    """Whether the release has succeeded although paths became worse."""
    Recovered: NotRequired[bool]
    """Whether these paths have worked again since."""
    Strict: NotRequired[bool]
    WatchProlonged: NotRequired[bool]
    WatchTime: NotRequired[int]
    """The planned length of the watch, while all services have the new version."""
    RestoreCommands: NotRequired[list[str]]
    Restorable: NotRequired[bool]
    Differs: NotRequired[list[str]]


ReleasedObject = TypedDict("ReleasedObject", {"Kind": str, "Name": str, "Action": str})


class StatedUpdate(TypedDict):
    """Tells the leader which settings of a service's updates come from its compose files.

    A spec does not show whether a value is the user's or a default. The leader chooses only what the files leave open.
    """

    Order: bool
    """Whether the files set `update_config.order`."""
    RollbackOrder: bool
    """Whether they set `rollback_config.order`."""
    Pace: bool
    """Whether they set `parallelism` or `delay` in `update_config`."""
    Dependents: bool
    """Whether a service outside this one's group names it in `depends_on`. It may then be a server."""


class ReleaseResult(TypedDict):
    Outcome: str
    Release: NotRequired[Release]
    Skipped: NotRequired[list[str]]
    Outages: NotRequired[dict[str, str]]
    """By the names of the services that restart."""
    Gaps: NotRequired[list[str]]
    Objects: list[ReleasedObject]
    Warnings: list[str]
