"""Fields of the API's objects for `--format` templates.

The API leaves out empty fields. Docker's command takes empty fields from its Go types, and pyswarm takes them from the
tables below.
"""

import base64
from collections.abc import Mapping, Sequence

from pyswarm.cli.output.template import Duration, Moment, NilMap, NoValue, Printed, TemplateError, Value, show

_MAPS = frozenset({"Labels", "Options", "Sysctls"})
_MAPS_OF_OBJECTS = frozenset({"Containers", "Services"})
_DURATIONS = frozenset({"StopGracePeriod", "Delay", "Window", "Monitor", "HeartbeatPeriod", "NodeCertExpiry"})
_DURATIONS |= {"Interval", "Timeout", "StartPeriod", "StartInterval"}
_MOMENTS = frozenset({"Created", "CreatedAt", "UpdatedAt", "Timestamp", "StartedAt", "CompletedAt", "LastExecution"})

_EMPTY_BY_VALUE: Sequence[tuple[Value, str]] = (
    (
        "",
        "Addr Consistency ContainerID Dir EndpointIP Err Error Gateway Hostname IPRange Image Message Name NodeAddr "
        "NodeID Propagation PublishMode Source State StopSignal Target User",
    ),
    (
        0,
        "ExitCode ForceUpdate Index LocalLBIndex MaxAttempts MaxReplicas MemoryBytes NanoCPUs OomScoreAdj PID Pids "
        "PublishedPort Retries Slot",
    ),
    (Duration(0), "Delay Interval Monitor StartInterval StartPeriod Timeout Window"),
    (False, "ControlAvailable CreateMountpoint Leader NoCopy NonRecursive OpenStdin ReadOnly TTY"),
    (
        [],
        "Args CapabilityAdd CapabilityDrop Command Configs Constraints Env GenericResources Groups Hosts Mounts "
        "Nameservers Networks Peers Platforms Plugins Ports Preferences Search Secrets Test Ulimits VirtualIPs",
    ),
    ({}, "AuxAddress AuxiliaryAddresses Containers Labels Options Services Sysctls"),
    (
        None,
        "BindOptions Cluster ContainerStatus DNSConfig Driver EndpointSpec Global GlobalJob Healthcheck Init "
        "JobIteration JobStatus Limits LogDriver ManagerStatus MaxConcurrent MemorySwappiness Placement "
        "PreviousSpec Replicated ReplicatedJob Reservations Resources RestartPolicy RollbackConfig ServiceStatus "
        "StopGracePeriod SwapBytes Templating TmpfsOptions TotalCompletions UpdateConfig UpdateStatus "
        "VolumeOptions",
    ),
)
_EMPTY = {name: value for value, names in _EMPTY_BY_VALUE for name in names.split()}
"""The empty value of each field that the API may leave out."""

_PORT = "Name Protocol TargetPort PublishedPort PublishMode"
_PLATFORM = "Architecture OS"
_DRIVER = "Name Options"
_UPDATE_CONFIG = "Parallelism Delay FailureAction Monitor MaxFailureRatio Order"
_ORDER: Mapping[str, str] = {
    "Config": "Subnet IPRange Gateway AuxiliaryAddresses",
    "ConfigFrom": "Network",
    "Containers": "Name EndpointID MacAddress IPv4Address IPv6Address",
    "DNSConfig": "Nameservers Search Options",
    "Driver": _DRIVER,
    "EndpointSpec": "Mode Ports",
    "Engine": "EngineVersion Labels Plugins",
    "Global": "",
    "GlobalJob": "",
    "IPAM": "Driver Options Config",
    "LogDriver": _DRIVER,
    "ManagerStatus": "Leader Reachability Addr",
    "Peers": "Name IP",
    "Platform": _PLATFORM,
    "Platforms": _PLATFORM,
    "Plugins": "Type Name",
    "Ports": _PORT,
    "RemoteManagers": "NodeID Addr",
    "RollbackConfig": _UPDATE_CONFIG,
    "Services": "VIP Ports LocalLBIndex Tasks",
    "Status": "State Message Addr",
    "Tasks": "Name EndpointID EndpointIP Info",
    "Templating": _DRIVER,
    "UpdateConfig": _UPDATE_CONFIG,
    "VirtualIPs": "NetworkID Addr",
}
"""Go prints an object's values in this order, without names."""
_VERSIONS = ("Version", "JobIteration")
"""The API sends these fields as an object like `{"Index": 5}`. Templates print a number."""
_EMBEDDED = ("Annotations", "Meta")
"""Templates may put these names before a field, as in `{{.Meta.Version}}`. The API's JSON lacks them."""
_JSON_NAMES = {"APIVersion": "ApiVersion", "ID": "Id", "AuxAddress": "AuxiliaryAddresses"}
"""Maps names in templates to names in the API's JSON."""


class Struct(Printed, dict[str, Value]):
    """An object with fixed fields. Like a Go struct, it counts as true even if it is empty."""

    def __init__(self, name: str, fields: Mapping[str, Value]) -> None:
        """`name` is the field that contains the object."""
        super().__init__(fields)
        self._name = name

    def __bool__(self) -> bool:
        return True

    def printed(self) -> str:
        if self._name in _VERSIONS:
            return show(self.get("Index", 0))
        if self._name not in _ORDER:
            return show(dict(self))
        return "{" + " ".join(show(api_field(self._name, self, name)) for name in _ORDER[self._name].split()) + "}"


class Data(Printed, str):
    """A config's data in base64. Templates print the decoded bytes as numbers, or with `printf "%s"` as text."""

    def printed(self) -> str:
        return "[" + " ".join(map(str, base64.b64decode(self))) + "]"

    def text(self) -> str:
        """Return the decoded data. Bytes that are not UTF-8 become surrogates."""
        return base64.b64decode(self).decode(errors="surrogateescape")


def api_field(parent: str, value: Mapping[str, Value], name: str) -> Value:
    """Return the field `name` of the object `value`. If the API left the field out, return its empty value.

    `parent` is the name of the field that contains the object. Raises TemplateError for an unknown field.
    """
    for known in (name, _JSON_NAMES.get(name, name)):
        if known in value:
            return _typed(known, value[known])
    if parent in _MAPS:
        return NoValue()
    if name in _EMBEDDED:
        return Struct(name, value)
    if name in _EMPTY:
        return _EMPTY[name]
    raise TemplateError(f"can't evaluate field {name}; available fields: {', '.join(value) or 'none'}")


def _typed(name: str, value: Value) -> Value:
    if value is None and name in (*_MAPS, *_MAPS_OF_OBJECTS):
        return NilMap()
    if name in _DURATIONS and isinstance(value, int):
        return Duration(value)
    if name in _MOMENTS and isinstance(value, str):
        return Moment(value)
    if name == "Data" and isinstance(value, str):
        return Data(value)
    if isinstance(value, list):
        return [_typed(name, item) for item in value]
    if isinstance(value, dict) and name in _MAPS_OF_OBJECTS:
        return {key: Struct(name, item) for key, item in value.items()}
    if isinstance(value, dict) and name not in _MAPS:
        return Struct(name, value)
    return value
