"""The data model, as frozen dataclasses.

The module `spec` has the requested state, and `status` the observed state. Each kind of stored object is in the module
of its subject, and `objects` lists them all. Their times are nanoseconds since the epoch; 0 means none.

The names of this package are imported lazily, because creating all dataclasses takes a quarter of a command's time, and
the relay and the gateway need only a few.
"""

lazy from core.model.autoscale import AutoscaleStep
lazy from core.model.backups import BackupCheck, BackupSnapshot, BackupTarget, BackupTargetSpec, VolumeRuns
lazy from core.model.certificates import Certificate, CertificateSpec, PendingOrder
lazy from core.model.cluster import Cluster, ClusterTime, RootCA, RootRotation
lazy from core.model.container import (
    BindOptions,
    ConfigReference,
    ContainerSpec,
    DNSConfig,
    FileTarget,
    HealthCheck,
    Mount,
    Privileges,
    SecretReference,
    SELinuxContext,
    TmpfsOptions,
    Ulimit,
    VolumeOptions,
)
lazy from core.model.cron import CronResult, CronRun, CronStatus, DroppedTimes
lazy from core.model.dns import DNSClient, DNSService, DNSZone
lazy from core.model.environments import Environment
lazy from core.model.explanation import Explanation, NodeFit, Objection
lazy from core.model.images import (
    AddedImage,
    Blob,
    CachedImage,
    Image,
    ImageHolder,
    ImageOrder,
    ImageOrders,
    ImageSource,
    ImageSpec,
    ImageStatus,
    NeededImages,
    NodeImages,
)
lazy from core.model.ingress import (
    Backend,
    IngressAck,
    IngressChange,
    IngressNetwork,
    IngressState,
    PublishedPort,
    PublishedPorts,
)
lazy from core.model.logs import LogBlock, LogLine, LogOptions
lazy from core.model.meta import Meta
lazy from core.model.network import (
    AttachedContainer,
    Network,
    NetworkAck,
    NetworkAddress,
    NetworkChange,
    NetworkError,
    NetworkPeer,
    NetworkReference,
    NetworkService,
    NetworkSettings,
    NetworkSpec,
    NetworkUpdate,
    Subnet,
)
lazy from core.model.node import Node
lazy from core.model.notifiers import Alert, Notification, Notifier, NotifierSpec
lazy from core.model.objects import StoreObject
lazy from core.model.paths import HostPath, HostPathSpec, PathKind, PathOrder, PathState
lazy from core.model.releases import (
    Expiry,
    Release,
    ReleaseBackup,
    ReleaseCause,
    ReleasedObject,
    ReleasedService,
    ReleaseMark,
    ReleaseOptions,
    ReleaseRequest,
    ReleaseResult,
    ReleaseSpecs,
    ReleaseWatch,
    RemovedService,
    UpdatePlan,
    WantedService,
)
lazy from core.model.router_settings import AcmeAccount, AcmeSettings, Router, RouterSpec
lazy from core.model.run_options import Hook, RunOptions
lazy from core.model.secrets_and_configs import (
    Config,
    Reference,
    Secret,
    SecretOrConfig,
    SecretOrConfigKey,
    SecretOrConfigKind,
    SecretOrConfigSpec,
)
lazy from core.model.service import Endpoint, Rebalance, Service
lazy from core.model.spec import (
    Binding,
    ClusterSpec,
    ConfigSpec,
    EndpointSpec,
    GenericResource,
    LogDriver,
    NodeSpec,
    Placement,
    Platform,
    PortConfig,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    SecretSpec,
    ServiceDependency,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
lazy from core.model.states import (
    Availability,
    DependencyCondition,
    EndpointMode,
    FailureAction,
    MountType,
    NodeState,
    Protocol,
    PublishMode,
    Reachability,
    ReadyState,
    RestartCondition,
    Role,
    ServiceMode,
    Silence,
    TaskState,
    UpdateOrder,
    UpdateState,
)
lazy from core.model.status import (
    ContainerStatus,
    HiddenFiles,
    HostUse,
    JobStatus,
    ManagerStatus,
    NodeDescription,
    NodeReport,
    NodeStatus,
    Overload,
    Plugin,
    PoolMove,
    PortError,
    Readiness,
    Shortage,
    StatusCode,
    TaskStatus,
    Trial,
    UpdateDetails,
    UpdateFailure,
    UpdateStatus,
    UsedPort,
)
lazy from core.model.task import FailureStreak, MainTask, Peers, Task
lazy from core.model.teams import (
    Gateway,
    GatewaySpec,
    Quota,
    TaskLimits,
    Team,
    TeamSpec,
    Token,
    TokenChange,
    User,
    UserSpec,
)
lazy from core.model.volume_messages import (
    CopyKind,
    LocalState,
    LocalVolume,
    NodeVolumes,
    UnnamedVolume,
    VolumeCopy,
    VolumeHome,
    VolumeImage,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeOrders,
)
lazy from core.model.volumes import (
    DataLeft,
    TransferStep,
    Volume,
    VolumeAction,
    VolumeClaim,
    VolumeCommand,
    VolumeRemoval,
    VolumeSpec,
    VolumeTransfer,
)
