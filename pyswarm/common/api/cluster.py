"""The cluster, its nodes, and what a daemon says about itself."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, final

from pyswarm.common.api.base import Driver, Json, Labels, Meta, Platform
from pyswarm.common.api.specs import Resources

TLSInfo = TypedDict("TLSInfo", {"TrustRoot": str, "CertIssuerSubject": str, "CertIssuerPublicKey": str}, total=False)
Orchestration = TypedDict("Orchestration", {"TaskHistoryRetentionLimit": int}, total=False)


class Raft(TypedDict, total=False):
    SnapshotInterval: int
    KeepOldSnapshots: int
    LogEntriesForSlowFollowers: int
    ElectionTick: int
    HeartbeatTick: int


Dispatcher = TypedDict("Dispatcher", {"HeartbeatPeriod": int}, total=False)


class CAConfig(TypedDict, total=False):
    NodeCertExpiry: int
    ForceRotate: int
    SigningCACert: str
    SigningCAKey: str
    ExternalCAs: list[Json]


TaskDefaults = TypedDict("TaskDefaults", {"LogDriver": Driver}, total=False)
EncryptionConfig = TypedDict("EncryptionConfig", {"AutoLockManagers": bool}, total=False)


class ClusterSpec(TypedDict, total=False):
    Name: str
    Labels: Labels
    Orchestration: Orchestration
    Raft: Raft
    Dispatcher: Dispatcher
    CAConfig: CAConfig
    TaskDefaults: TaskDefaults
    EncryptionConfig: EncryptionConfig
    VolumePlacement: str
    ImageCache: str
    EncryptNetworks: bool
    ReleasePolicy: str
    ReleaseHistory: int
    LogLimit: int
    Backup: str
    BackupCheck: int
    NodeGracePeriod: int


NetworkConversion = TypedDict("NetworkConversion", {"Stage": str, "WaitsFor": list[str], "Error": str})


class Cluster(Meta):
    Spec: ClusterSpec
    TLSInfo: TLSInfo
    RootRotationInProgress: bool
    DefaultAddrPool: list[str] | None
    SubnetSize: int
    DataPathPort: int
    FeatureLevel: NotRequired[int]
    NetworkConversion: NotRequired[NetworkConversion]


class Swarm(Cluster):
    JoinTokens: dict[str, str]
    LostManagers: NotRequired[dict[str, str]]
    """The hostnames of the managers that the last recovery has removed, by their ids."""


UnlockKey = TypedDict("UnlockKey", {"UnlockKey": str})
NodeSpec = TypedDict("NodeSpec", {"Name": str, "Labels": Labels, "Role": str, "Availability": str}, total=False)
Plugin = TypedDict("Plugin", {"Type": str, "Name": str})
Engine = TypedDict("Engine", {"EngineVersion": str, "Labels": Labels, "Plugins": list[Plugin]}, total=False)


class NodeDescription(TypedDict, total=False):
    Hostname: str
    Platform: Platform
    Resources: Resources
    Engine: Engine
    PyswarmVersion: str
    NetworkProblems: list[str]
    FarNodes: dict[str, int]
    Shortages: list[str]
    DataPlane: str
    TLSInfo: TLSInfo


NodeStatus = TypedDict("NodeStatus", {"State": str, "Message": str, "Addr": str}, total=False)
ManagerStatus = TypedDict("ManagerStatus", {"Leader": bool, "Reachability": str, "Addr": str}, total=False)


class Tunnel(TypedDict):
    Implementation: str
    PublicKey: str
    NextPublicKey: NotRequired[str]
    UnreachablePeers: NotRequired[list[str]]


PortTakeover = TypedDict("PortTakeover", {"PublishedPort": int, "Protocol": str, "IsFree": bool})


@final
class Node(Meta):
    Spec: NodeSpec
    Description: NodeDescription
    Status: NodeStatus
    ManagerStatus: NotRequired[ManagerStatus]
    Tunnel: NotRequired[Tunnel]
    PortTakeovers: NotRequired[list[PortTakeover]]
    Clones: NotRequired[list[str]]
    NatAddress: NotRequired[str]
    AwaitsHandshake: NotRequired[bool]


Peer = TypedDict("Peer", {"NodeID": str, "Addr": str})


class DataPath(TypedDict):
    State: str
    Problems: list[str]
    IsEncrypted: NotRequired[bool]
    Error: NotRequired[str]


class SwarmInfo(TypedDict, total=False):
    NodeID: str
    NodeAddr: str
    LocalNodeState: str
    ControlAvailable: bool
    Error: str
    RemoteManagers: list[Peer] | None
    JoinProgress: str
    HasSeveralAddresses: bool
    HasDockerSwarm: bool
    DataPath: DataPath
    DataPathPort: int
    Nodes: int
    Managers: int
    Cluster: Cluster
    Warnings: list[str]


class Info(TypedDict, total=False):
    """The keys of `/info` that pyswarm uses. The node's engine adds many more."""

    ID: str
    Name: str
    ServerVersion: str
    OSType: str
    Architecture: str
    NCPU: int | None
    DockerRootDir: str
    CgroupVersion: str
    MemoryLimit: bool
    CpuCfsQuota: bool
    PidsLimit: bool
    Swarm: SwarmInfo
    Warnings: list[str] | None


class VersionDetails(TypedDict):
    ApiVersion: str
    MinAPIVersion: str
    Os: str
    Arch: str
    KernelVersion: str
    GitCommit: str
    GoVersion: str
    BuildTime: str


Component = TypedDict("Component", {"Name": str, "Version": str, "Details": Mapping[str, object]})


class DaemonVersion(VersionDetails):
    Platform: dict[str, str]
    Components: list[Component]
    Version: str
