"""Parsing of --mount to the API's JSON."""

import os
import re

from core.errors import InvalidArgument
from core.units import parse_size
from pyswarm.client.inputs.fields import fields, parse_bool
from pyswarm.common import api
from pyswarm.common.json_objects import put_at

_NAMES = {
    "type": "Type",
    "source": "Source",
    "src": "Source",
    "target": "Target",
    "dst": "Target",
    "destination": "Target",
    "consistency": "Consistency",
    "readonly": "ReadOnly",
    "ro": "ReadOnly",
    "bind-propagation": "BindOptions.Propagation",
    "bind-nonrecursive": "BindOptions.NonRecursive",
    "bind-recursive": "BindOptions.NonRecursive",
    "bind-create-src": "BindOptions.CreateMountpoint",
    "bind-selinux": "BindOptions.SELinux",
    "volume-nocopy": "VolumeOptions.NoCopy",
    "volume-subpath": "VolumeOptions.Subpath",
    "volume-label": "VolumeOptions.Labels",
    "volume-driver": "VolumeOptions.DriverConfig.Name",
    "volume-opt": "VolumeOptions.DriverConfig.Options",
    "tmpfs-size": "TmpfsOptions.SizeBytes",
    "tmpfs-mode": "TmpfsOptions.Mode",
}
_FLAGS = frozenset({"readonly", "ro", "bind-nonrecursive", "bind-create-src", "volume-nocopy"})
_MAPS = frozenset({"volume-label", "volume-opt"})
_TYPES = ("bind", "volume", "tmpfs")
_EXAMPLE = "write it like type=bind,source=/on/node,target=/in/container"


def parse_mount(text: str) -> api.Mount:
    """Parse a mount such as `type=bind,source=/a,target=/b,readonly`. The default type is `volume`.

    A source that begins with a dot is relative to the working directory. Raises InvalidArgument.
    """
    mount: api.Mount = {"Type": "volume"}
    for key, value in fields(text):
        if key not in _NAMES and "Options" in mount.get("VolumeOptions", {}).get("DriverConfig", {}):
            # The key may be a part of a password.
            raise InvalidArgument(
                'unknown key after volume-opt: put an option with commas in double quotes, like "volume-opt=o=ro,soft"'
            )
        if key not in _NAMES:
            raise InvalidArgument(f"unknown key {key!r}; valid keys: {', '.join(_NAMES)}")
        if not value and key not in _FLAGS:
            raise InvalidArgument(f"invalid field {key!r} must be a key=value pair: {_EXAMPLE}")
        _put(mount, key, value)
    if mount["Type"] not in _TYPES:
        raise InvalidArgument(f"invalid mount type {mount['Type']!r}: write {', '.join(_TYPES)}")
    if "Target" not in mount:
        raise InvalidArgument(f"target is required: {_EXAMPLE}")
    for section, kind in (("BindOptions", "bind"), ("VolumeOptions", "volume"), ("TmpfsOptions", "tmpfs")):
        if section in mount and mount["Type"] != kind:
            raise InvalidArgument(f"cannot mix {kind}-* options with mount type {mount['Type']!r}")
    return mount


def _put(mount: api.Mount, key: str, text: str) -> None:
    """Write the value of `key` to its field in `mount`, and create missing sections, such as `BindOptions`."""
    path = _NAMES[key].split(".")
    if key in _MAPS:
        label, _, value = text.partition("=")
        put_at(mount, [*path, label], value)
    else:
        put_at(mount, path, _value(key, text))


def _value(key: str, text: str) -> object:
    if key in _FLAGS:
        return parse_bool(text or "true", f"for {key}")
    if key == "tmpfs-size":
        return parse_size(text)
    if key == "tmpfs-mode":
        if not re.fullmatch(r"[0-7]{1,4}", text):
            raise InvalidArgument(f"invalid tmpfs-mode {text!r}: write it in octal, like 1777")
        return int(text, 8)
    if key == "bind-recursive":
        if text not in ("enabled", "disabled"):
            raise InvalidArgument(f"invalid value for bind-recursive: {text!r}: write enabled or disabled")
        return text == "disabled"
    if key in ("type", "bind-propagation", "consistency"):
        return text.lower()
    if key in ("source", "src") and text.startswith("."):
        return os.path.abspath(text)
    return text


def named_volumes(spec: api.ServiceSpec) -> list[api.Mount]:
    """Return the mounts of named volumes in a service's spec."""
    mounts = spec.get("TaskTemplate", {}).get("ContainerSpec", {}).get("Mounts") or ()
    return [mount for mount in mounts if mount.get("Type") == "volume" and mount.get("Source")]
