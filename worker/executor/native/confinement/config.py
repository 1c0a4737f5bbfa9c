"""Builds the OCI configuration of a task. Its fields have the values that Docker writes (moby, daemon/oci_linux.go)."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from core.model import RunOptions, Task
from core.settings.engine_needs import engine_needs
from core.settings.sidecars import NETWORK
from worker.executor.native.confinement.facts import DeviceNode, Found, Host, Place
from worker.executor.native.confinement.limits import limits_of
from worker.executor.native.confinement.mounts import mounts_of, root_propagation
from worker.executor.native.confinement.process import main_process
from worker.executor.native.confinement.seccomp import default_filter, seccomp_filter
from worker.executor.native.confinement.security import BUILTIN, UNCONFINED, security_of
from worker.executor.sharing import shares
from worker.task_errors import TaskError

_MASKED_PATHS = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
)
_READ_ONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
_NETWORK_SYSCTLS = {"net.ipv4.ping_group_range": "0 2147483647", "net.ipv4.ip_unprivileged_port_start": "0"}
_SYSCTLS_OF_NAMESPACES = {
    "network": r"net\.[\w./@-]+",
    "ipc": r"kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)|fs\.mqueue\.\w+",
    "uts": r"kernel\.domainname",
}
_ALLOWED = ("c 1:5 rwm", "c 1:3 rwm", "c 1:9 rwm", "c 1:8 rwm", "c 5:0 rwm", "c 5:1 rwm")
"""zero, null, urandom, random, tty and console. The runtime adds full and the pseudo-terminals."""
_FUSE = "c 10:229 rwm"


def check_native(task: Task) -> None:
    """Raise TaskError if the task needs an engine."""
    if needs := engine_needs(task.spec, task.ports, task.log_driver):
        raise TaskError(
            f"this node's native executor does not support {', '.join(needs)}: run the service on nodes with a "
            "Docker Engine"
        )


def oci_config(task: Task, image: Mapping[str, Any], host: Host, place: Place, found: Found) -> dict[str, Any]:
    """Return the content of config.json. `image` is the part `config` of the image's configuration.

    Raises TaskError if the host cannot apply a setting.
    """
    check_native(task)
    spec = task.spec.container
    options, security = spec.run_options or RunOptions(), security_of(spec, host)
    namespaces = _namespaces(options, host, place)
    if spec.hostname and "uts" not in namespaces:
        raise TaskError("a hostname conflicts with the host's UTS namespace: give only one of them")
    mounts = mounts_of(spec, security, host, place, found)
    linux: dict[str, Any] = {
        "namespaces": [{"type": kind} | ({"path": path} if path else {}) for kind, path in namespaces.items()],
        "sysctl": _sysctls(task, namespaces),
        "cgroupsPath": place.cgroup,
        "devices": device_files(found.devices),
        "resources": {"devices": device_rules(options, found.devices), **limits_of(task.spec, host, found.disks)},
    }
    if security.protects_system_paths:
        linux |= {"maskedPaths": [*_MASKED_PATHS, *host.more_masked_paths], "readonlyPaths": list(_READ_ONLY_PATHS)}
    if security.seccomp == BUILTIN:
        linux["seccomp"] = default_filter(security.capabilities, host)
    elif security.seccomp != UNCONFINED:
        linux["seccomp"] = seccomp_filter(security.seccomp_profile, security.capabilities, host)
    if propagation := root_propagation(mounts):
        linux["rootfsPropagation"] = propagation
    return {
        "ociVersion": "1.0.2",
        "root": {"path": str(place.rootfs), "readonly": spec.read_only},
        "process": main_process(task, image, place.hostname, found.user, security),
        **({"hostname": place.hostname} if "uts" in namespaces else {}),
        "mounts": mounts,
        "linux": linux,
    }


def _namespaces(options: RunOptions, host: Host, place: Place) -> dict[str, str]:
    """Return the container's namespaces, with the paths of those that exist already."""
    modes = {
        "mount": "private",
        "uts": options.uts,
        "pid": options.pid,
        "ipc": options.ipc,
        "cgroup": options.cgroup or ("private" if host.has_cgroup2 else "host"),
    }
    network = {} if place.network_namespace is None else {"network": str(place.network_namespace)}
    joined = {kind: str(path) for kind, path in place.joined_namespaces.items()}
    return {kind: "" for kind, mode in modes.items() if mode != "host"} | network | joined


def _sysctls(task: Task, namespaces: Mapping[str, str]) -> dict[str, str]:
    spec = task.spec.container
    # A sidecar's defaults would replace the settings of its main container.
    sysctls = dict(_NETWORK_SYSCTLS) if "network" in namespaces and not shares(task, NETWORK) else {}
    if spec.run_options and spec.run_options.domainname:
        sysctls["kernel.domainname"] = spec.run_options.domainname
    sysctls |= spec.sysctls
    allowed = [pattern for kind, pattern in _SYSCTLS_OF_NAMESPACES.items() if kind in namespaces]
    for name in sysctls:
        if ".." in name or not any(re.fullmatch(pattern, name, re.ASCII) for pattern in allowed):
            raise TaskError(f"the sysctl {name} is not in a namespace of the container: set it on the node instead")
    return sysctls


def device_files(nodes: Sequence[DeviceNode]) -> list[dict[str, Any]]:
    return [
        {"path": path, "type": kind, "major": major, "minor": minor, "fileMode": mode, "uid": uid, "gid": gid}
        for path, kind, major, minor, mode, uid, gid, _ in {node.path: node for node in nodes}.values()
    ]


def device_rules(options: RunOptions, nodes: Sequence[DeviceNode]) -> list[dict[str, Any]]:
    if options.privileged:
        return [{"allow": True, "access": "rwm"}]
    given = [f"{node.type} {node.major}:{node.minor} {node.permissions}" for node in nodes]
    return [
        {"allow": False, "access": "rwm"},
        *map(_rule, _ALLOWED),
        _rule(_FUSE) | {"allow": False},
        *map(_rule, (*given, *options.device_cgroup_rules)),
    ]


def _rule(text: str) -> dict[str, Any]:
    kind, numbers, access = text.split()
    known = {key: int(part) for key, part in zip(("major", "minor"), numbers.split(":"), strict=True) if part != "*"}
    return {"allow": True, "type": kind, **known, "access": access}
