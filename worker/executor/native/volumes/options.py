"""Reads the options of Docker's volume driver `local`, which describe a mount: `type`, `device` and `o`."""

from collections.abc import Mapping
from typing import NamedTuple

from worker.volumes.interfaces import VolumeError

REMOUNT, BIND, RECURSIVE = 1 << 5, 1 << 12, 1 << 14
_FLAGS = (
    ("ro", "rw", 1 << 0),
    ("nosuid", "suid", 1 << 1),
    ("nodev", "dev", 1 << 2),
    ("noexec", "exec", 1 << 3),
    ("sync", "async", 1 << 4),
    ("mand", "nomand", 1 << 6),
    ("dirsync", None, 1 << 7),
    ("noatime", "atime", 1 << 10),
    ("nodiratime", "diratime", 1 << 11),
    ("bind", None, BIND),
    ("rbind", None, BIND | RECURSIVE),
    ("relatime", "norelatime", 1 << 21),
    ("strictatime", "nostrictatime", 1 << 24),
)
"""The word that sets flags of mount(2), the word that clears them, and the flags."""
_WITHOUT_EFFECT = ("", "defaults", "private", "rprivate", "shared", "rshared", "slave", "rslave")
"""A container gets a private copy of the mount in any case."""
_NETWORK_TYPES = ("nfs", "nfs4", "cifs")
_KEYS = frozenset({"type", "device", "o"})


class DeviceMount(NamedTuple):
    kind: str
    device: str
    flags: int = 0
    data: tuple[str, ...] = ()
    """The file system's own options. They may contain a password."""

    @property
    def server(self) -> str:
        """The host that the kernel needs as an address; empty if there is none."""
        if self.kind not in _NETWORK_TYPES:
            return ""
        stated = [word.removeprefix("addr=") for word in self.data if word.startswith("addr=")]
        if not stated and self.kind == "cifs" and not any(word.startswith("ip=") for word in self.data):
            return self.device.lstrip("/").partition("/")[0]
        return stated[-1] if stated else ""

    def with_address(self, address: str) -> "DeviceMount":
        return self._replace(data=(*(word for word in self.data if not word.startswith("addr=")), f"addr={address}"))


def device_mount(options: Mapping[str, str]) -> DeviceMount | None:
    """Return None for a plain volume. Raises VolumeError, without the value of `o`."""
    if not options:
        return None
    if unknown := sorted(options.keys() - _KEYS):
        raise VolumeError(f"invalid driver option {unknown[0]!r}: the native executor knows type, device and o")
    if missing := [key for key in ("device", "type") if key not in options]:
        raise VolumeError(f"the driver option {missing[0]!r} is missing: give both type and device")
    if any("\0" in value for value in options.values()):
        raise VolumeError("a driver option contains a null byte")
    flags, data = 0, []
    for word in options.get("o", "").split(","):
        if known := next((row for row in _FLAGS if word in row), None):
            flags = flags | known[2] if word == known[0] else flags & ~known[2]
        elif word not in _WITHOUT_EFFECT:
            data.append(word)
    return DeviceMount(options["type"], options["device"], flags, tuple(data))
