"""Finds the data that a service mounts, and whether that data is tied to a node."""

import re
from typing import NamedTuple

from core.settings.paths import is_data
from core.settings.socket_mounts import is_engine_socket, normal_path
from core.settings.volumes import PLACEMENT, Policy, options_digest
from pyswarm.common import api

_SLOT, _SERVICE = (re.compile(rf"\{{\{{\s*\.{field}\s*\}}\}}") for field in (r"Task\.Slot", r"Service\.Name"))
_NETWORK_FILESYSTEMS = ("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs")


class Data(NamedTuple):
    """A named volume, or a path of the node."""

    source: str
    """The name or path. It may contain templates, but not for the service's name."""
    is_written: bool
    is_local: bool
    """Whether another node may have other data under this name. pyswarm cannot tell for paths and plugins."""
    can_have_home: bool

    @property
    def is_per_slot(self) -> bool:
        return ".Task.Slot" in self.source

    def name_in(self, slot: int) -> str:
        return _SLOT.sub(str(slot), self.source)


def data_of(spec: api.ServiceSpec) -> list[Data]:
    """Return the service's named volumes, and the paths with data to which it writes."""
    found = []
    for mount in _mounts(spec):
        source, is_written = _SERVICE.sub(spec["Name"], mount.get("Source", "")), not mount.get("ReadOnly")
        if mount.get("Type") == "volume" and source:
            found.append(_volume(source, is_written, mount.get("VolumeOptions") or {}))
        elif mount.get("Type", "bind") == "bind" and is_written and is_data(source):
            found.append(Data(normal_path(source), is_written, is_local=True, can_have_home=False))
    return found


def written_by(spec: api.ServiceSpec) -> set[str]:
    return {data.source for data in data_of(spec) if data.is_written}


def mounts_engine_socket(spec: api.ServiceSpec) -> bool:
    return any(is_engine_socket(mount.get("Source", "")) for mount in _mounts(spec) if mount.get("Type") != "volume")


def _mounts(spec: api.ServiceSpec) -> list[api.Mount]:
    return spec["TaskTemplate"]["ContainerSpec"].get("Mounts") or []


def _volume(source: str, is_written: bool, options: api.VolumeOptions) -> Data:
    driver = options.get("DriverConfig") or {}
    settings = driver.get("Options") or {}
    is_plain = not options_digest(driver.get("Name", ""), settings) and "{{" not in _SLOT.sub("", source)
    is_cache = (options.get("Labels") or {}).get(PLACEMENT) == Policy.ANY
    is_local = settings.get("type") not in (*_NETWORK_FILESYSTEMS, "tmpfs")
    return Data(source, is_written, is_local, can_have_home=is_plain and not is_cache)
