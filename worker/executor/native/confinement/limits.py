"""Builds the limits of an OCI configuration for memory, CPUs, processes and block I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from core.model import ResourceRequirements, Resources, RunOptions, TaskSpec
from worker.executor.native.confinement.facts import Host
from worker.task_errors import TaskError

FEATURES = {
    "memory": "memory limits",
    "swap": "swap limits",
    "swappiness": "swappiness",
    "oom_control": "disabling the OOM killer",
    "cpu_quota": "CPU limits",
    "cpu_weight": "CPU weights",
    "cpuset": "sets of CPUs",
    "pids": "limits of processes",
    "io_weight": "block I/O weights",
    "io_limit": "block I/O limits",
    "devices": "rules for devices",
}
"""What the cgroups of a host may offer."""
THROTTLES = {
    "device_read_bps": "throttleReadBpsDevice",
    "device_write_bps": "throttleWriteBpsDevice",
    "device_read_iops": "throttleReadIOPSDevice",
    "device_write_iops": "throttleWriteIOPSDevice",
}
_TUNING = {
    "memswap_limit": "swap",
    "mem_swappiness": "swappiness",
    "oom_kill_disable": "oom_control",
    "cpu_shares": "cpu_weight",
    "blkio_weight": "io_weight",
    "blkio_weight_device": "io_weight",
}
_LEAST_MEMORY = 6 * 2**20
_PERIOD = 100_000
"""In microseconds."""
_LEAST_QUOTA = 1000


def unsupported_tuning(options: RunOptions, host: Host) -> list[str]:
    """Return the options that this host cannot apply, and without which a container still works."""
    return [name for name, needs in _TUNING.items() if getattr(options, name) and needs not in host.cgroup_features]


def limits_of(spec: TaskSpec, host: Host, disks: Mapping[str, tuple[int, int]]) -> dict[str, Any]:
    """Return the limits without `unsupported_tuning`. Raises TaskError if the host cannot apply another one."""
    options = spec.container.run_options or RunOptions()
    options = replace(options, **{name: getattr(RunOptions(), name) for name in unsupported_tuning(options, host)})
    requirements = spec.resources or ResourceRequirements()
    limits = requirements.limits or Resources()
    needed = {
        "devices": True,
        "memory": limits.memory_bytes,
        "swap": requirements.swap_bytes is not None and requirements.swap_bytes >= 0,
        "swappiness": requirements.memory_swappiness not in (None, -1),
        "cpu_quota": limits.nano_cpus or options.cpu_quota or options.cpu_period,
        "cpuset": options.cpuset,
        "pids": limits.pids > 0,
        "io_limit": any(getattr(options, name) for name in THROTTLES),
    }
    if missing := [FEATURES[name] for name, value in needed.items() if value and name not in host.cgroup_features]:
        raise TaskError(
            f"this node does not support all options of the service: its cgroups lack {' and '.join(missing)}"
        )
    return _stated(
        memory=_memory(requirements, options, host),
        cpu=_cpu(limits.nano_cpus, options, host),
        pids=_stated(limit=max(limits.pids, 0)),
        blockIO=_stated(
            weight=options.blkio_weight,
            weightDevice=_per_disk(options.blkio_weight_device, "weight", disks),
            **{key: _per_disk(getattr(options, name), "rate", disks) for name, key in THROTTLES.items()},
        ),
    )


def _memory(requirements: ResourceRequirements, options: RunOptions, host: Host) -> dict[str, Any]:
    limit = (requirements.limits or Resources()).memory_bytes
    total = options.memswap_limit or _memory_plus_swap(limit, requirements.swap_bytes)
    if 0 < limit < _LEAST_MEMORY:
        raise TaskError("the memory limit is too low: give at least 6 MiB")
    if total > 0 and not 0 < limit <= total:
        raise TaskError("a limit of memory plus swap needs a memory limit that is not higher")
    has_swap_limit = limit and "swap" in host.cgroup_features
    memory = _stated(limit=limit, swap=total if has_swap_limit else 0, disableOOMKiller=options.oom_kill_disable)
    swappiness = options.mem_swappiness or requirements.memory_swappiness
    if swappiness not in (None, -1):
        memory["swappiness"] = swappiness
    return memory


def _memory_plus_swap(memory: int, swap: int | None) -> int:
    """Return the limit of both together in bytes, or -1 for unlimited swap."""
    if swap is None:  # Docker's default: as much swap as memory
        return 2 * memory
    if swap < 0:
        return -1
    return memory + swap


def _cpu(nano_cpus: int, options: RunOptions, host: Host) -> dict[str, Any]:
    period, quota = options.cpu_period, options.cpu_quota
    if nano_cpus:
        if period or quota:
            raise TaskError("a CPU limit conflicts with cpu_period and cpu_quota: give only one of them")
        period, quota = _PERIOD, nano_cpus * _PERIOD // 10**9
        if not _LEAST_QUOTA <= quota <= host.cpus * _PERIOD:
            raise TaskError(f"the CPU limit must be from 0.01 to {host.cpus}, the number of this node's CPUs")
    return _stated(shares=options.cpu_shares, cpus=options.cpuset, period=period, quota=quota)


def _per_disk(items: Iterable[str], key: str, disks: Mapping[str, tuple[int, int]]) -> list[dict[str, int]]:
    pairs = (item.split(":") for item in items)
    return [{"major": disks[path][0], "minor": disks[path][1], key: int(number)} for path, number in pairs]


def _stated(**fields: object) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value}
