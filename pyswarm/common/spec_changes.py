"""Compares two specs of a service in the API's JSON, for `stack plan` and `service history`."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from core.docker.project_files import CONTENT_LABEL, FILES_LABEL
from core.host_addresses import with_address
from core.settings.confidential import is_confidential_label
from core.settings.routes import settings_of, valid_routes, without_routes
from core.settings.run_options import OPTIONS, Kind
from core.settings.volumes import PREFIX, FromImage, own_labels
from core.settings.volumes import settings_of as volume_settings
from core.timing import RESTART_DELAY, STOP_GRACE_PERIOD
from core.units import format_duration, format_size
from pyswarm.common import api
from pyswarm.common.references import ID_KEY, LIST_KEY, NAME_KEY, file_references

_IGNORED = ("TaskTemplate.ForceUpdate", "TaskTemplate.Runtime", "TaskTemplate.Placement.Platforms")
"""Fields that a stack's files do not have."""
_EMPTY: tuple[object, ...] = (None, "", 0, False, [], {})
_TEXTS = ("Env", "Labels", "Options", "DriverOpts", "Sysctls")
"""Mappings with keys of the user's choice. There, an empty text is different from a missing key."""
_ZERO_IS_NOT_DEFAULT = ("StopGracePeriod", "Delay", "Init", "SwapBytes", "MemorySwappiness", "Replicas")
_UPDATE = {"FailureAction": "pause", "Order": "stop-first"}
"""Defaults of UpdateConfig and RollbackConfig."""
_FIRST_ROUTE = "Reachable by the router"
"""A first route replaces the tasks that have no address in the ingress network."""
_RESTARTING = ("TaskTemplate.", "EndpointSpec.Ports", _FIRST_ROUTE)
_CONSTRAINTS = "TaskTemplate.Placement.Constraints"
_TASK_DEFAULTS = {
    "TaskTemplate.RestartPolicy.Condition": "any",
    "TaskTemplate.RestartPolicy.Delay": RESTART_DELAY,
    "TaskTemplate.ContainerSpec.StopGracePeriod": STOP_GRACE_PERIOD,
}
"""Stating such a value, or leaving it out, restarts no task."""
_DURATIONS = {"Delay", "Monitor", "Window", "Interval", "Timeout", "StartPeriod", "StartInterval", "StopGracePeriod"}
_SIZES = {option.field for option in OPTIONS if option.kind is Kind.SIZE}
_BUILD = re.compile(r"(pyswarm\.invalid/[^@\"]+@sha256:[0-9a-f]{12})[0-9a-f]{52}")
"""An image that the cluster stores. The group ends after the start of its digest."""
_PRIVATE = re.compile(
    r"TaskTemplate\.(ContainerSpec\.(Env\.|Command|Args|Healthcheck\.Test|RunOptions\.(PostStart|PreStop))"
    r"|LogDriver\.Options\.|Networks\..*\.DriverOpts\.)"
)
"""Fields that often have passwords: variables, commands, and options of drivers."""
_MAX_SHOWN = 100
"""The maximum length of a value in `FieldChange.values`. Longer values are cut."""
_CONTEXT = 30
"""The number of equal characters that are shown before the first difference of two long values."""


class FieldChange(NamedTuple):
    field: str
    before: object
    """None if the field is new."""
    after: object

    @property
    def restarts_tasks(self) -> bool:
        defaults = (None, _TASK_DEFAULTS.get(self.field))
        if self.before in defaults and self.after in defaults:
            return False
        return self.field.startswith(_RESTARTING) and self.field != _CONSTRAINTS

    @property
    def adds_constraints(self) -> bool:
        return self.field == _CONSTRAINTS and bool(set(_items(self.after)) - set(_items(self.before)))

    @property
    def is_private(self) -> bool:
        """Whether the values may have a password."""
        if self.field == "TaskTemplate.ContainerSpec.Mounts":
            return any(map(_is_private_mount, [*_items(self.before), *_items(self.after)]))
        if _PRIVATE.match(self.field):
            return True
        label = self.field.partition("Labels.")[2]
        return bool(label) and any(is_confidential_label(label, value) for value in (self.before, self.after))

    @property
    def verb(self) -> str:
        return "added" if self.before is None else "removed" if self.after is None else "changed"

    def text(self, show_values: bool = False) -> str:
        """Return a text such as `Replicas: 3 -> 5`, or `Env.A changed` if the values may have a password."""
        return f"{self.field} {self.verb}" if self.is_private and not show_values else f"{self.field}: {self.values}"

    @property
    def values(self) -> str:
        """A text such as `3 -> 5`. Of long values, it shows the place where they begin to differ."""
        old, new = self._texts()
        start = 0
        if max(len(old), len(new)) > _MAX_SHOWN:
            start = max(0, _first_difference(old, new) - _CONTEXT)
        return f"{_part(old, start)} -> {_part(new, start)}"

    def _texts(self) -> tuple[str, str]:
        """Return the complete texts of the old and the new value."""
        are_numbers = all(value is None or type(value) is int for value in (self.before, self.after))
        if are_numbers:
            name = self.field.rpartition(".")[2]
            old = _with_unit(name, self.before)
            new = _with_unit(name, self.after)
            if old != new:  # sizes are rounded, so different ones can have the same text
                return old, new
        return _json_text(self.before), _json_text(self.after)


def changes(current: api.ServiceSpec, desired: api.ServiceSpec, network_names: Mapping[str, str]) -> list[FieldChange]:
    """Return the fields that differ between the two specs. `network_names` maps ids to names."""
    before, after = (dict(_fields(_comparable(spec, network_names), "")) for spec in (current, desired))
    if route_settings(desired) and not _is_in_ingress_network(current):
        after[_FIRST_ROUTE] = True
    return [
        FieldChange(field, before.get(field), after.get(field))
        for field in sorted(before.keys() | after.keys())
        if before.get(field) != after.get(field) and not field.startswith(_IGNORED)
    ]


def number_text(name: str, value: int) -> str:
    """Return the value of the API's field `name` as users write it, such as `30s` or `512MiB`."""
    if name in _DURATIONS:
        return format_duration(value)
    if name.endswith("Bytes") or name in _SIZES:
        return "unlimited" if value < 0 else format_size(value)
    if name == "NanoCPUs":
        return f"{value / 10**9:g}"
    return f"{value:04o}" if name == "Mode" else str(value)


def other_versions(current: api.ServiceSpec, desired: api.ServiceSpec) -> list[tuple[str, str]]:
    """Return the kind and name of each secret and config that has different ids in the two specs.

    An example is `("secret", "db_password")`.
    """
    before, after = versions(current), versions(desired)
    return sorted(item for item in before.keys() & after.keys() if before[item] != after[item])


def versions(spec: api.ServiceSpec) -> dict[tuple[str, str], str]:
    """Return the ids of the spec's secrets and configs, by kind and name."""
    return {(noun, item[NAME_KEY[noun]]): item[ID_KEY[noun]] for noun, item in file_references(spec)}


def _comparable(spec: api.ServiceSpec, network_names: Mapping[str, str]) -> Mapping[str, object]:
    """Return `spec` with Docker's defaults, and with names instead of ids for networks, secrets and configs.

    The settings of volumes move from the mounts to the field `Volumes`, because their change restarts no task.
    """
    template = spec["TaskTemplate"]
    stated = template["ContainerSpec"]
    container: dict[str, object] = dict(stated)
    for noun, key in LIST_KEY.items():
        files: dict[str, dict[str, object]] = {}
        for reference in stated.get(key) or ():
            file = reference.get("File") or {}
            files.setdefault(reference[NAME_KEY[noun]], {})[file.get("Name", "")] = {**file, "Joined": True}
        container[key] = files
    if container.get("Isolation") == "default":
        del container["Isolation"]
    mounts = stated.get("Mounts") or ()
    container["Mounts"] = [_without_settings(mount) for mount in mounts]
    container["ProjectFiles"] = {mount["Target"]: _short_files(mount) for mount in mounts if mount.get("Files")}
    container["AddsImageFiles"] = [mount["Target"] for mount in mounts if _adds_image_files(mount)]
    volumes = {mount.get("Source"): {"Labels": own_labels(_labels(mount))} for mount in mounts}
    variables = [variable.partition("=") for variable in stated.get("Env") or ()]
    # An entry without "=" removes the image's variable.
    container["Env"] = {name: value if sign else {"Removed": True} for name, sign, value in variables}
    networks = {
        network_names.get(item["Target"], item["Target"]): {**item, "Target": None, "Joined": True}
        for item in template.get("Networks") or spec.get("Networks") or ()
    }
    endpoint = spec.get("EndpointSpec") or {}
    configs = {"UpdateConfig": spec.get("UpdateConfig"), "RollbackConfig": spec.get("RollbackConfig")}
    updates = {key: {**_UPDATE, **config} for key, config in configs.items() if config is not None}
    restart = template.get("RestartPolicy")
    restart = None if restart is None else {"Condition": "any", **restart}
    return {
        **spec,
        **updates,
        "Labels": without_routes(spec.get("Labels") or {}),
        **route_settings(spec),
        "Networks": None,
        "Volumes": volumes,
        "Mode": _with_default_counts(spec["Mode"]),
        "EndpointSpec": {
            "Mode": "vip",
            **endpoint,
            "Ports": [_short_port(port) for port in endpoint.get("Ports") or ()],
        },
        "TaskTemplate": {**template, "ContainerSpec": container, "Networks": networks, "RestartPolicy": restart},
    }


def _with_default_counts(mode: api.Mode) -> api.Mode:
    if (job := mode.get("ReplicatedJob")) is not None:
        concurrency = job.get("MaxConcurrent", 1)
        return {"ReplicatedJob": {"MaxConcurrent": concurrency, "TotalCompletions": concurrency, **job}}
    return {"Replicated": {"Replicas": 1}} if mode == {"Replicated": {}} else mode


def route_settings(spec: api.ServiceSpec) -> dict[str, str]:
    """Return a field for each route. It does not depend on the route's name in the labels."""
    return {f"Route {route.key}": settings_of(route) for route in valid_routes(spec.get("Labels") or {})}


def _is_in_ingress_network(spec: api.ServiceSpec) -> bool:
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    return bool(route_settings(spec)) or any(port.get("PublishMode") != "host" for port in ports)


def _short_port(port: api.Port) -> str:
    """Return a text like `127.0.0.1:8080:80/tcp`, so that several ports fit into one line."""
    published = with_address(port.get("HostIP", ""), port.get("PublishedPort", 0))
    mode = " in mode host" if port.get("PublishMode") == "host" else ""
    name = f" ({port['Name']})" if port.get("Name") else ""
    return f"{published}:{port.get('TargetPort', 0)}/{port.get('Protocol') or 'tcp'}{mode}{name}"


def _labels(mount: api.Mount) -> Mapping[str, str]:
    return (mount.get("VolumeOptions") or {}).get("Labels") or {}


def _adds_image_files(mount: api.Mount) -> bool:
    if mount.get("ReadOnly") or mount.get("Files") or (mount.get("VolumeOptions") or {}).get("NoCopy"):
        return False
    return volume_settings(_labels(mount)).from_image is FromImage.ADD


def _items(value: object) -> list[object]:
    return value if isinstance(value, list) else []


def _is_private_mount(mount: object) -> bool:
    match mount:
        case {"VolumeOptions": {"DriverConfig": {"Options": options}}} if options:
            return True
        case {"VolumeOptions": {"Labels": labels}}:
            return any(is_confidential_label(name, value) for name, value in labels.items())
    return False


def _without_settings(mount: api.Mount) -> Mapping[str, object]:
    """Return the mount without the settings of its volume, and without what `_short_files` describes."""
    left_out = (PREFIX, CONTENT_LABEL, FILES_LABEL)
    labels = {key: value for key, value in _labels(mount).items() if not key.startswith(left_out)}
    source = mount.get("ProjectPath") if mount.get("Files") and mount.get("Type") == "bind" else mount.get("Source")
    options = {**(mount.get("VolumeOptions") or {}), "Labels": labels}
    return {**mount, "Source": source, "Files": None, "VolumeOptions": options}


def _short_files(mount: api.Mount) -> str:
    """Return a text like `./html (content 3fa2b1c4d5e6)`."""
    return f"{mount.get('ProjectPath')} (content {mount['Files'].rpartition(':')[2][:12]})"


def _fields(value: object, path: str, parent: str = "", name: str = "") -> Iterator[tuple[str, object]]:
    """Yield the path and value of each field that is set. A list is yielded as a whole, not item by item.

    `value` is the field `name` of the mapping `parent`.
    """
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _fields(item, f"{path}.{key}" if path else str(key), name, str(key))
    elif _is_set(value, parent, name):
        yield path, _without_empty_fields(value, name)


def _is_set(value: object, parent: str, name: str) -> bool:
    """Return whether the field `name` of the mapping `parent` has a value other than the API's default."""
    if value not in _EMPTY:
        return True
    return (value == "" and parent in _TEXTS) or (value is not None and name in _ZERO_IS_NOT_DEFAULT)


def _without_empty_fields(value: object, name: str) -> object:
    if isinstance(value, dict):
        inner = {key: _without_empty_fields(item, key) for key, item in value.items()}
        return {key: item for key, item in inner.items() if _is_set(item, name, key)}
    return [_without_empty_fields(item, name) for item in value] if isinstance(value, list) else value


def _with_unit(name: str, value: object) -> str:
    if not isinstance(value, int):
        return "(none)"
    unit = " CPUs" if name == "NanoCPUs" else ""
    return number_text(name, value) + unit


def _json_text(value: object) -> str:
    """Return the value as JSON, with short digests for builds."""
    if value is None:
        return "(none)"
    return _BUILD.sub(r"\1", json.dumps(value, ensure_ascii=False))


def _first_difference(old: str, new: str) -> int:
    """Return the position at which the texts begin to differ."""
    length = min(len(old), len(new))
    for position in range(length):
        if old[position] != new[position]:
            return position
    return length


def _part(text: str, start: int) -> str:
    end = start + _MAX_SHOWN
    return f"{'...' if start else ''}{text[start:end]}{'...' if end < len(text) else ''}"
