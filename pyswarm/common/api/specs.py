"""The specs of services, secrets and configs. Clients also build them step by step, so most keys are optional."""

from typing import Literal, TypedDict

from pyswarm.common.api.base import Driver, Labels, Platform

NamedResource = TypedDict("NamedResource", {"Kind": str, "Value": str}, total=False)
DiscreteResource = TypedDict("DiscreteResource", {"Kind": str, "Value": int}, total=False)


class GenericResource(TypedDict, total=False):
    NamedResourceSpec: NamedResource
    DiscreteResourceSpec: DiscreteResource


class Resources(TypedDict, total=False):
    NanoCPUs: int
    MemoryBytes: int
    Pids: int
    GenericResources: list[GenericResource]


class Requirements(TypedDict, total=False):
    Limits: Resources
    Reservations: Resources
    SwapBytes: int
    MemorySwappiness: int


class BindOptions(TypedDict, total=False):
    Propagation: str
    NonRecursive: bool
    CreateMountpoint: bool
    SELinux: str


class VolumeOptions(TypedDict, total=False):
    NoCopy: bool
    Labels: Labels
    Subpath: str
    DriverConfig: Driver


TmpfsOptions = TypedDict("TmpfsOptions", {"SizeBytes": int, "Mode": int, "Options": list[list[str]]}, total=False)


class Mount(TypedDict, total=False):
    Type: str
    Source: str
    Target: str
    ReadOnly: bool
    Consistency: str
    ProjectPath: str
    Files: str
    BindOptions: BindOptions
    VolumeOptions: VolumeOptions
    TmpfsOptions: TmpfsOptions


class SELinuxContext(TypedDict, total=False):
    Disable: bool
    User: str
    Role: str
    Type: str
    Level: str


SecurityProfile = TypedDict("SecurityProfile", {"Mode": str, "Profile": str}, total=False)


class Privileges(TypedDict, total=False):
    CredentialSpec: dict[str, str] | None
    SELinuxContext: SELinuxContext | None
    Seccomp: SecurityProfile
    AppArmor: SecurityProfile
    NoNewPrivileges: bool


class Healthcheck(TypedDict, total=False):
    Test: list[str]
    Interval: int
    Timeout: int
    StartPeriod: int
    StartInterval: int
    Retries: int


DNSConfig = TypedDict("DNSConfig", {"Nameservers": list[str], "Search": list[str], "Options": list[str]}, total=False)
Ulimit = TypedDict("Ulimit", {"Name": str, "Hard": int, "Soft": int})
FileTarget = TypedDict("FileTarget", {"Name": str, "UID": str, "GID": str, "Mode": int}, total=False)


class Reference(TypedDict, total=False):
    """A container's reference to a secret or a config."""

    File: FileTarget
    SecretID: str
    SecretName: str
    ConfigID: str
    ConfigName: str


class Hook(TypedDict, total=False):
    Command: list[str]
    User: str
    Dir: str
    Env: list[str]
    Privileged: bool


RunOption = bool | int | str | list[str] | list[Hook]
RunOptions = dict[str, RunOption]
"""The keys are the fields in `core.settings.run_options`."""


class ContainerSpec(TypedDict, total=False):
    Image: str
    Labels: Labels
    Command: list[str]
    Args: list[str]
    Hostname: str
    Env: list[str]
    Dir: str
    User: str
    Groups: list[str]
    Privileges: Privileges
    Init: bool
    StopSignal: str
    TTY: bool
    OpenStdin: bool
    ReadOnly: bool
    Mounts: list[Mount]
    StopGracePeriod: int
    Healthcheck: Healthcheck
    Hosts: list[str]
    DNSConfig: DNSConfig
    Secrets: list[Reference]
    Configs: list[Reference]
    Isolation: str
    Sysctls: dict[str, str]
    CapabilityAdd: list[str]
    CapabilityDrop: list[str]
    Ulimits: list[Ulimit]
    OomScoreAdj: int
    RunOptions: RunOptions


class RestartPolicy(TypedDict, total=False):
    Condition: str
    Delay: int
    MaxAttempts: int
    Window: int


Spread = TypedDict("Spread", {"SpreadDescriptor": str})
Preference = TypedDict("Preference", {"Spread": Spread})


class Placement(TypedDict, total=False):
    Constraints: list[str]
    Preferences: list[Preference]
    MaxReplicas: int
    Platforms: list[Platform]


class NetworkReference(TypedDict, total=False):
    Target: str
    Aliases: list[str]
    DriverOpts: dict[str, str]
    IPv4Address: str


AttachmentSpec = TypedDict("AttachmentSpec", {"ContainerID": str})
"""Only in Docker's tasks that stand for attached containers."""


class TaskSpec(TypedDict, total=False):
    ContainerSpec: ContainerSpec
    Resources: Requirements
    RestartPolicy: RestartPolicy
    Placement: Placement
    LogDriver: Driver
    Networks: list[NetworkReference]
    ForceUpdate: int
    Runtime: str
    NetworkAttachmentSpec: AttachmentSpec


Counts = TypedDict("Counts", {"Replicas": int, "MaxConcurrent": int, "TotalCompletions": int}, total=False)


ModeName = Literal["Replicated", "Global", "ReplicatedJob", "GlobalJob"]


class Mode(TypedDict, total=False):
    Replicated: Counts
    Global: Counts
    ReplicatedJob: Counts
    GlobalJob: Counts


class UpdateConfig(TypedDict, total=False):
    Parallelism: int
    Delay: int
    FailureAction: str
    Monitor: int
    MaxFailureRatio: float
    Order: str


class Port(TypedDict, total=False):
    Name: str
    Protocol: str
    TargetPort: int
    PublishedPort: int
    PublishMode: str
    HostIP: str


EndpointSpec = TypedDict("EndpointSpec", {"Mode": str, "Ports": list[Port]}, total=False)
Dependency = TypedDict("Dependency", {"Service": str, "Condition": str, "Required": bool})


class ServiceSpec(TypedDict, total=False):
    Name: str
    Labels: Labels
    TaskTemplate: TaskSpec
    Mode: Mode
    Networks: list[NetworkReference]
    UpdateConfig: UpdateConfig
    RollbackConfig: UpdateConfig
    EndpointSpec: EndpointSpec
    DependsOn: list[Dependency]


class StoppedSettings(TypedDict, total=False):
    """The JSON in the label of a stopped service: what was removed from its spec."""

    Mode: Mode
    Origin: str
    Ports: list[Port]
    Labels: Labels


class SecretSpec(TypedDict, total=False):
    """The spec of a secret or a config. Only Docker has `Driver`, and no response has a secret's `Data`."""

    Name: str
    Labels: Labels
    Data: str
    Templating: Driver
    Driver: Driver
