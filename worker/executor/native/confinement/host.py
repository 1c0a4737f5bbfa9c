"""Reads what the host offers for confinement, and its devices and mounts. All functions block."""

import functools
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from core.model import RunOptions
from core.settings.run_options import host_devices
from worker.executor.native.confinement import apparmor
from worker.executor.native.confinement.facts import DeviceNode, Host
from worker.executor.native.confinement.limits import THROTTLES
from worker.executor.native.confinement.security import CAPABILITIES
from worker.task_errors import TaskError

_CGROUPS = Path("/sys/fs/cgroup")
_V1_FILES = {
    "memory": "memory/memory.limit_in_bytes",
    "swap": "memory/memory.memsw.limit_in_bytes",
    "swappiness": "memory/memory.swappiness",
    "oom_control": "memory/memory.oom_control",
    "cpu_quota": "cpu/cpu.cfs_quota_us",
    "cpu_weight": "cpu/cpu.shares",
    "cpuset": "cpuset/cpuset.cpus",
    "pids": "pids/tasks",
    "io_weight": "blkio/blkio.weight",
    "io_limit": "blkio/blkio.throttle.read_bps_device",
    "devices": "devices/devices.deny",
}
_V2_CONTROLLERS = {
    "memory": ("memory",),
    "cpu": ("cpu_quota", "cpu_weight"),
    "cpuset": ("cpuset",),
    "pids": ("pids",),
    "io": ("io_weight", "io_limit"),
}
_NOT_DEVICES = {"pts", "shm", "fd", "mqueue", ".lxc", ".lxd-mounts", ".udev", "console", "ptmx"}
"""Entries of /dev that a privileged container has of its own."""


@functools.cache
def this_host() -> Host:
    system = os.uname()
    major, minor = re.findall(r"\d+", system.release)[:2]
    (bounding,) = re.findall(r"CapBnd:\s*(\w+)", Path("/proc/self/status").read_text())
    has_cgroup2 = (_CGROUPS / "cgroup.controllers").exists()
    return Host(
        machine=system.machine,
        kernel=(int(major), int(minor)),
        capabilities=frozenset(name for bit, name in enumerate(CAPABILITIES) if int(bounding, 16) >> bit & 1),
        has_apparmor=apparmor.is_on(),
        has_cgroup2=has_cgroup2,
        cgroup_features=frozenset(
            _v2_features() if has_cgroup2 else (name for name, file in _V1_FILES.items() if (_CGROUPS / file).exists())
        ),
        cpus=os.cpu_count() or 1,
        more_masked_paths=tuple(sorted(map(str, Path("/sys/devices/system/cpu").glob("cpu*/thermal_throttle")))),
    )


def _v2_features() -> Iterator[str]:
    yield "devices"
    controllers = (_CGROUPS / "cgroup.controllers").read_text().split()
    for controller in controllers:
        yield from _V2_CONTROLLERS.get(controller, ())
    # The root has no files for limits. If no other cgroup shows them either, the kernel's default is assumed.
    limited = next(_CGROUPS.glob("*/memory.max"), None)
    if "memory" in controllers and (limited is None or limited.with_name("memory.swap.max").exists()):
        yield "swap"


def device_nodes(options: RunOptions) -> list[DeviceNode]:
    """Return the devices that a container gets. A folder stands for all devices in it. Raises TaskError."""
    nodes: list[DeviceNode] = []
    if options.privileged:
        for path in Path("/dev").iterdir():
            if path.name not in _NOT_DEVICES:
                nodes += _nodes(path, path, "rwm")
    for source, target, permissions in host_devices(options):
        found = list(_nodes(Path(os.path.realpath(source)), Path(os.path.normpath(target)), permissions))
        if not found:
            raise TaskError(f"{source} is no device on this node: connect it, or place the service on another node")
        nodes += found
    return nodes


def _nodes(source: Path, target: Path, permissions: str) -> Iterator[DeviceNode]:
    try:
        status = source.lstat()
        children = list(source.iterdir()) if stat.S_ISDIR(status.st_mode) else []
    except OSError:
        return
    if kind := {stat.S_IFCHR: "c", stat.S_IFBLK: "b"}.get(stat.S_IFMT(status.st_mode)):
        numbers = os.major(status.st_rdev), os.minor(status.st_rdev)
        mode = stat.S_IMODE(status.st_mode)
        yield DeviceNode(str(target), kind, *numbers, mode, status.st_uid, status.st_gid, permissions)
    for child in children:
        yield from _nodes(child, target / child.name, permissions)


def disk_numbers(options: RunOptions) -> dict[str, tuple[int, int]]:
    """Return the numbers of the devices with I/O limits or weights. Raises TaskError."""
    found = {}
    for name in ("blkio_weight_device", *THROTTLES):
        for path in (item.partition(":")[0] for item in getattr(options, name)):
            if not Path(path).is_block_device():
                raise TaskError(f"{name}: {path} is no block device on this node")
            number = Path(path).stat().st_rdev
            found[path] = (os.major(number), os.minor(number))
    return found


def propagation_of(path: str) -> str:
    """Return whether the mount that contains `path` is `shared`, `slave` or `private`."""
    descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        (mount_id,) = re.findall(r"mnt_id:\s*(\d+)", Path(f"/proc/self/fdinfo/{descriptor}").read_text())
    finally:
        os.close(descriptor)
    with Path("/proc/self/mountinfo").open(errors="replace") as lines:
        line = next((line for line in lines if line.startswith(f"{mount_id} ")), "")
    tags = {tag.partition(":")[0] for tag in line.partition(" - ")[0].split()[6:]}
    return "shared" if "shared" in tags else "slave" if "master" in tags else "private"
