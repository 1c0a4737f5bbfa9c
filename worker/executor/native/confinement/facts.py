"""What the configuration of a container depends on, besides its task and its image."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple


@dataclass(frozen=True, slots=True)
class Host:
    machine: str
    """The architecture, as `uname -m` prints it."""
    kernel: tuple[int, int]
    capabilities: frozenset[str]
    """The capabilities that the daemon can pass on."""
    has_apparmor: bool
    has_cgroup2: bool
    cgroup_features: frozenset[str]
    """Some of the keys of `limits.FEATURES`."""
    cpus: int
    more_masked_paths: tuple[str, ...] = ()


class Bind(NamedTuple):
    source: Path | str
    target: str
    read_only: bool


class Source(NamedTuple):
    is_folder: bool
    propagation: str
    """`shared`, `slave` or `private`, as the host has mounted it."""


class User(NamedTuple):
    uid: int
    gid: int
    groups: tuple[int, ...]
    has_account: bool
    """Whether the image's /etc/passwd has the user."""


class DeviceNode(NamedTuple):
    path: str
    """The path in the container."""
    type: str
    """`c` or `b`."""
    major: int
    minor: int
    mode: int
    uid: int
    gid: int
    permissions: str


@dataclass(frozen=True, slots=True)
class Place:
    """The root file system, cgroup, network namespace and mounts that are ready for a container."""

    rootfs: Path
    """The mounted root file system."""
    cgroup: str
    network_namespace: Path | None
    """None for the host's network."""
    hostname: str
    binds: Sequence[Bind] = ()
    """Files such as /etc/hosts and secrets. A mount of the task with the same target replaces one."""
    volumes: Mapping[str, Path] = field(default_factory=dict)
    """The host's folders for the task's volumes and the image's, by their targets."""
    shm: str = ""
    """The host's folder for /dev/shm, if several containers can use it."""
    joined_namespaces: Mapping[str, Path] = field(default_factory=dict)
    """The pid and ipc namespaces that a sidecar shares, by their types."""


@dataclass(frozen=True, slots=True)
class Found:
    """The user, devices and paths of a task's spec, as looked up in its image and on this host."""

    user: User
    devices: Sequence[DeviceNode] = ()
    disks: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    """The major and minor numbers of the devices with I/O limits."""
    sources: Mapping[str, Source] = field(default_factory=dict)
    """The sources of the task's bind mounts."""
    init: str = ""
    """The host's program for `--init`."""
