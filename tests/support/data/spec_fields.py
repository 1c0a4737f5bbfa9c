"""Test values for all fields of the specs in Docker's API, and a client that writes and reads specs."""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any, NamedTuple

import aiohttp

MIB = 2**20
SECOND = 10**9
AS_SENT = object()
SINCE = "the Docker Engine that pyswarm is compared with has API 1.41, which lacks the field"
DEFAULTS = "for missing fields, Docker returns 0 and pyswarm the default"
DROPPED = "Docker's swarm mode accepts the field and ignores it"


class Field(NamedTuple):
    path: str
    value: Any
    shown: Any = AS_SENT
    """The value that pyswarm returns, if it differs from `value`."""
    differs: str = ""
    """The reason why Docker and pyswarm return different values; empty if the values are equal."""


def _container(name: str, value: Any, shown: Any = AS_SENT, differs: str = "") -> Field:
    return Field(f"TaskTemplate.ContainerSpec.{name}", value, shown, differs)


def _mount(differs: str = "", **options: Any) -> Field:
    return _container("Mounts", [{"Target": "/m", **options}], differs=differs)


SERVICE_BASE = {
    "Name": "web",
    "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}},
    "Mode": {"Replicated": {"Replicas": 0}},
}
SERVICE = [
    Field("Labels", {"a": "", "b": "2"}),
    _container("Image", "busybox:2"),
    _container("Labels", {"a": "", "b": "2"}),
    _container("Command", ["sh", ""]),
    _container("Args", ["-c", ""]),
    _container("Hostname", "h"),
    _container("Env", ["A=1", "B=", "C"]),
    _container("Dir", "/d"),
    _container("User", "1:1"),
    _container("Groups", ["2", "g"]),
    _container("Init", True),
    _container("Init", False),
    _container("StopSignal", "SIGINT"),
    _container("StopGracePeriod", 0),
    _container("StopGracePeriod", 7 * SECOND),
    _container("TTY", True),
    _container("OpenStdin", True),
    _container("ReadOnly", True),
    _container("Hosts", ["10.0.0.9 db", "::1 a b"]),
    _container("DNSConfig", {}),
    _container("DNSConfig", {"Nameservers": ["10.0.0.53"], "Search": ["a.example"], "Options": ["ndots:2"]}),
    _container("Isolation", "default"),
    _container("Isolation", "", "default"),
    _container("Sysctls", {"net.core.somaxconn": "1024"}),
    _container("CapabilityAdd", ["CAP_NET_ADMIN"]),
    _container("CapabilityDrop", ["ALL"]),
    _container("Ulimits", [{"Name": "nofile", "Hard": 9, "Soft": 8}]),
    _container("OomScoreAdj", 5, differs=SINCE),
    _container("Healthcheck", {}),
    _container("Healthcheck", {"Test": ["CMD", "a"], "Interval": SECOND, "Timeout": SECOND, "Retries": 2}),
    _container("Healthcheck", {"Test": ["NONE"], "StartPeriod": SECOND}),
    _container("Healthcheck", {"StartInterval": SECOND}, differs=SINCE),
    _container("Privileges", {}, {"CredentialSpec": None, "SELinuxContext": None, "NoNewPrivileges": False}, SINCE),
    _container("Privileges.SELinuxContext.Disable", True, differs=SINCE),
    _container("Privileges.SELinuxContext.User", "u", differs=SINCE),
    _container("Privileges.SELinuxContext.Role", "r", differs=SINCE),
    _container("Privileges.SELinuxContext.Type", "t", differs=SINCE),
    _container("Privileges.SELinuxContext.Level", "l", differs=SINCE),
    _container("Privileges.Seccomp", {}, {"Mode": "default"}, SINCE),
    _container("Privileges.Seccomp", {"Mode": "custom", "Profile": "e30="}, differs=SINCE),
    _container("Privileges.AppArmor", {"Mode": "disabled"}, differs=SINCE),
    _container("Privileges.NoNewPrivileges", True, differs=SINCE),
    _mount(Type="bind", Source="/a", ReadOnly=True),
    _mount(Type="bind", Source="/a", BindOptions={"Propagation": "rslave", "NonRecursive": True}),
    _mount(DROPPED, Type="bind", Source="/a", BindOptions={"CreateMountpoint": True}),
    _mount(DROPPED, Type="bind", Source="/a", Consistency="cached"),
    _container("Mounts", [{"Source": "/a", "Target": "/m"}], [{"Type": "bind", "Source": "/a", "Target": "/m"}]),
    _mount(Type="volume", VolumeOptions={}),
    _mount(Type="volume", Source="v", VolumeOptions={"NoCopy": True, "Labels": {"a": "b"}}),
    _mount(Type="volume", VolumeOptions={"DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}),
    _mount(SINCE, Type="volume", Source="v", VolumeOptions={"Subpath": "s"}),
    _mount(Type="tmpfs", TmpfsOptions={"SizeBytes": MIB, "Mode": 0o700}),
    _mount(SINCE, Type="tmpfs", TmpfsOptions={"Options": [["noexec"], ["uid", "5"]]}),
    Field("TaskTemplate.Resources", {}),
    Field("TaskTemplate.Resources.Limits", {}),
    Field("TaskTemplate.Resources.Limits", {"NanoCPUs": SECOND, "MemoryBytes": 64 * MIB, "Pids": 9}),
    Field("TaskTemplate.Resources.Reservations", {"NanoCPUs": SECOND, "MemoryBytes": 64 * MIB}),
    Field(
        "TaskTemplate.Resources.Reservations.GenericResources",
        [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 2}}, {"NamedResourceSpec": {"Kind": "gpu", "Value": "a"}}],
    ),
    Field(
        "TaskTemplate.Resources",
        {"Limits": {"MemoryBytes": 64 * MIB}, "SwapBytes": 0, "MemorySwappiness": 0},
        differs=SINCE,
    ),
    Field("TaskTemplate.RestartPolicy", {}, {"Condition": "any", "MaxAttempts": 0}),
    Field(
        "TaskTemplate.RestartPolicy",
        {"Condition": "on-failure", "Delay": SECOND, "MaxAttempts": 2, "Window": SECOND},
    ),
    Field("TaskTemplate.RestartPolicy", {"Condition": "none", "Delay": 0, "MaxAttempts": 0, "Window": 0}),
    Field("TaskTemplate.Placement", {}),
    Field("TaskTemplate.Placement.Constraints", ["node.role==manager", "node.labels.a != b"]),
    Field("TaskTemplate.Placement.Preferences", [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]),
    Field("TaskTemplate.Placement.Preferences", [{"Spread": {"SpreadDescriptor": "com.example.x"}}]),
    Field("TaskTemplate.Placement.MaxReplicas", 3),
    Field("TaskTemplate.Placement.Platforms", [{"Architecture": "amd64", "OS": "linux"}, {}]),
    Field("TaskTemplate.ForceUpdate", 3),
    Field("TaskTemplate.Runtime", "container"),
    Field("TaskTemplate.LogDriver", {}),
    Field("TaskTemplate.LogDriver", {"Name": "json-file", "Options": {"max-size": "1m"}}),
    Field("Mode", {}, {"Replicated": {"Replicas": 1}}),
    Field("Mode", {"Replicated": {}}, {"Replicated": {"Replicas": 1}}),
    Field("UpdateConfig.Parallelism", 0),
    Field("UpdateConfig.Delay", SECOND),
    Field("UpdateConfig.Monitor", SECOND),
    Field("UpdateConfig.FailureAction", "rollback"),
    Field("UpdateConfig.MaxFailureRatio", 0.5),
    Field("UpdateConfig.Order", "start-first"),
    Field("RollbackConfig.Parallelism", 2),
    Field("RollbackConfig.FailureAction", "continue"),
    Field("EndpointSpec", {}, {"Mode": "vip"}),
    Field(
        "EndpointSpec.Ports", [{"TargetPort": 80}], [{"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"}]
    ),
    Field(
        "EndpointSpec.Ports",
        [{"Name": "p", "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"}],
    ),
]
MODE_BASE = {
    "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}, "Placement": {"Constraints": ["node.role==worker"]}},
}
"""The mode cannot be updated, so each value needs a new service. No node matches the constraint, so no tasks start."""
MODE = [
    Field("Mode", {"Replicated": {"Replicas": 2}}),
    Field("Mode", {"Global": {}}),
    Field("Mode", {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 3}}),
    Field(
        "Mode", {"ReplicatedJob": {"MaxConcurrent": 2}}, {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 2}}
    ),
    Field("Mode", {"GlobalJob": {}}),
]
CLUSTER_BASE = {
    "Name": "default",
    "Orchestration": {"TaskHistoryRetentionLimit": 5},
    "Raft": {
        "SnapshotInterval": 10000,
        "KeepOldSnapshots": 0,
        "LogEntriesForSlowFollowers": 500,
        "ElectionTick": 10,
        "HeartbeatTick": 1,
    },
    "Dispatcher": {"HeartbeatPeriod": 5 * SECOND},
    "CAConfig": {"NodeCertExpiry": 90 * 24 * 3600 * SECOND},
}
CLUSTER = [
    Field("Labels", {"a": "b"}),
    Field("Orchestration.TaskHistoryRetentionLimit", 0),
    Field("Orchestration", {}, {"TaskHistoryRetentionLimit": 5}, DEFAULTS),
    Field("Raft.SnapshotInterval", 5000),
    Field("Raft.KeepOldSnapshots", 3),
    Field("Raft.LogEntriesForSlowFollowers", 1200),
    Field("Raft.ElectionTick", 12),
    Field("Raft.HeartbeatTick", 2),
    Field("Raft", {}, CLUSTER_BASE["Raft"], DEFAULTS),
    Field("Dispatcher.HeartbeatPeriod", 7 * SECOND),
    Field("Dispatcher", {}, {"HeartbeatPeriod": SECOND}, DEFAULTS),
    Field("CAConfig.NodeCertExpiry", 7200 * SECOND),
    Field("CAConfig", {}, CLUSTER_BASE["CAConfig"], DEFAULTS),
    Field("TaskDefaults.LogDriver", {"Name": "json-file", "Options": {"max-size": "1m"}}, differs=DROPPED),
    Field("EncryptionConfig.AutoLockManagers", True),
]
NODE_BASE = {"Role": "manager", "Availability": "active"}
NODE = [Field("Name", "n"), Field("Labels", {"a": "b"}), Field("Availability", "pause"), Field("Availability", "drain")]
DEPENDENCY_BASE = {"Data": "YQ=="}
"""Only the labels of secrets and configs can be updated, so each value needs a new object."""
DEPENDENCY = [Field("Labels", {"a": "b"}), Field("Templating", {"Name": "golang"})]

REFUSED = [
    ("services", _container("Privileges.CredentialSpec", {"File": "a"}), "it is for Windows"),
    ("services", _container("Isolation", "hyperv"), "it is for Windows"),
    ("services", _container("Configs", [{"ConfigID": "a", "ConfigName": "a", "Runtime": {}}]), "it is for Windows"),
    ("services", _mount(Type="npipe", Source="a"), "it is for Windows"),
    ("services", _mount(Type="cluster", Source="a"), "there are no cluster volumes"),
    ("services", _mount(Type="image", Source="a"), "Docker's swarm mode also refuses image mounts"),
    ("services", _mount(Type="bind", Source="/a", BindOptions={"ReadOnlyForceRecursive": True}), DROPPED),
    ("services", _mount(Type="bind", Source="/a", BindOptions={"ReadOnlyNonRecursive": True}), DROPPED),
    ("services", Field("TaskTemplate.Runtime", "plugin"), "tasks are containers"),
    ("secrets", Field("Driver", {"Name": "vault"}), "pyswarm has no secret drivers"),
    ("secrets", Field("Templating", {"Name": "golang", "Options": {"a": "b"}}), "the template driver has no options"),
    ("configs", Field("Templating", {"Name": "golang", "Options": {"a": "b"}}), "the template driver has no options"),
]
"""Values of Docker's API that pyswarm refuses, with the reasons."""


def put(spec: Mapping[str, Any], path: str, value: Any) -> dict[str, Any]:
    """Return a copy of `spec` with `value` at `path`, whose names are joined by dots."""
    changed = deepcopy(dict(spec))
    *parents, last = path.split(".")
    place = changed
    for parent in parents:
        place = place.setdefault(parent, {})
    place[last] = value
    return changed


def get(spec: Mapping[str, Any], path: str) -> Any:
    found: Any = spec
    for name in path.split("."):
        found = (found or {}).get(name)
    return found


class Api:
    def __init__(self, session: aiohttp.ClientSession, version: str) -> None:
        self._session = session
        self._base = f"http://docker/v{version}"

    async def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        async with self._session.request(method, f"{self._base}/{path}", json=body) as response:
            return response.status, await response.json() if response.content_type == "application/json" else None

    async def create(self, kind: str, spec: Any) -> str:
        """Return the path of the new object."""
        status, response = await self.ask("POST", f"{kind}/create", spec)
        assert status == 201, response
        return f"{kind}/{response['ID']}"

    async def spec(self, path: str) -> Any:
        return (await self.ask("GET", path))[1]["Spec"]

    async def update(self, path: str, spec: Any) -> Any:
        status = 500
        while status == 500:  # the daemon changed the object after it was read
            before = (await self.ask("GET", path))[1]["Version"]["Index"]
            status, response = await self.ask("POST", f"{path}/update?version={before}", spec)
            assert status == 200 or "out of sequence" in response["message"], response
        shown = (await self.ask("GET", path))[1]
        assert shown["Version"]["Index"] > before, "an accepted update raises the version"
        return shown["Spec"]
