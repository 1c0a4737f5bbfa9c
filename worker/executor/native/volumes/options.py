"""Reads the options of Docker's volume driver `local`, which describe a mount: `type`, `device` and `o`."""

from collections.abc import Mapping
from typing import NamedTuple

from core.linux.mounts import BIND, RECURSIVE
from worker.volumes.interfaces import VolumeError


class _Flag(NamedTuple):
    """A flag of mount(2), with its words in the option `o`."""

    set_by: str
    cleared_by: str | None
    bits: int


_FLAGS = (
    _Flag("ro", "rw", 1 << 0),
    _Flag("nosuid", "suid", 1 << 1),
    _Flag("nodev", "dev", 1 << 2),
    _Flag("noexec", "exec", 1 << 3),
    _Flag("sync", "async", 1 << 4),
    _Flag("mand", "nomand", 1 << 6),
    _Flag("dirsync", None, 1 << 7),
    _Flag("noatime", "atime", 1 << 10),
    _Flag("nodiratime", "diratime", 1 << 11),
    _Flag("bind", None, BIND),
    _Flag("rbind", None, BIND | RECURSIVE),
    _Flag("relatime", "norelatime", 1 << 21),
    _Flag("strictatime", "nostrictatime", 1 << 24),
)
_BITS_TO_SET = {flag.set_by: flag.bits for flag in _FLAGS}
_BITS_TO_CLEAR = {flag.cleared_by: flag.bits for flag in _FLAGS if flag.cleared_by}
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

    def with_address(self, address: str) -> DeviceMount:
        return self._replace(data=(*(word for word in self.data if not word.startswith("addr=")), f"addr={address}"))


def device_mount(options: Mapping[str, str]) -> DeviceMount | None:
    """Return the mount that the options describe, or None for a plain volume. Raises VolumeError."""
    if not options:
        return None
    _check(options)
    flags = 0
    data = []
    for word in options.get("o", "").split(","):
        if word in _BITS_TO_SET:
            flags |= _BITS_TO_SET[word]
        elif word in _BITS_TO_CLEAR:
            flags &= ~_BITS_TO_CLEAR[word]
        elif word not in _WITHOUT_EFFECT:
            data.append(word)
    return DeviceMount(options["type"], options["device"], flags, tuple(data))


def _check(options: Mapping[str, str]) -> None:
    """Raise VolumeError for invalid options. The error quotes no value, because `o` may contain a password."""
    for key in sorted(options):
        if key not in _KEYS:
            raise VolumeError(f"invalid driver option {key!r}: the native executor knows type, device and o")
    for key in ("device", "type"):
        if key not in options:
            raise VolumeError(f"the driver option {key!r} is missing: give both type and device")
    if any("\0" in value for value in options.values()):
        raise VolumeError("a driver option contains a null byte")
