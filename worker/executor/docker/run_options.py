"""Converts a task's RunOptions to fields of the engine's HostConfig."""

import re
from collections.abc import Iterable
from typing import Any

from core.model import GenericResource, RunOptions
from core.settings.run_options import CDI, GPU, GpuRequest, host_devices, is_cdi_name, parse_gpus
from worker.task_errors import TaskError

UNCONFINED_PATHS = "systempaths=unconfined"
"""The engine does not know this security option. Docker's command sends empty lists of protected paths instead."""
_ANNOTATIONS_API = (1, 43)
_GPU_ID = re.compile(r"\d+(:\d+)?|(GPU|MIG)-\S+|0x[0-9A-Fa-f]+")
"""An index, or a UUID of NVIDIA or AMD. The engine would refuse a unit with any other name."""
_TUNING = {
    "memswap_limit": "without swap",
    "mem_swappiness": "swappiness",
    "oom_kill_disable": "OomKillDisable",
    "cpu_shares": "shares",
    "blkio_weight": "Block I/O weight",
    "blkio_weight_device": "Block I/O weight",
}
"""Options without which a container still works, and a part of the engine's warning if the kernel lacks them."""


def host_options(
    options: RunOptions, assigned: Iterable[GenericResource], api_version: tuple[int, int]
) -> dict[str, Any]:
    """Return the fields that `options` set, except SecurityOpt, which has another source too.

    `assigned` are the task's generic resources.
    Raises TaskError for an option that an engine of `api_version` would ignore.
    """
    if options.annotations and api_version < _ANNOTATIONS_API:
        raise TaskError("this node's engine is too old for annotations; remove them or upgrade the engine (API 1.43)")
    fields = {
        "Privileged": options.privileged,
        "Devices": [
            {"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": permissions}
            for source, target, permissions in host_devices(options)
        ],
        "DeviceCgroupRules": list(options.device_cgroup_rules),
        "DeviceRequests": _device_requests(options, assigned),
        "PidMode": options.pid,
        "IpcMode": options.ipc,
        "UTSMode": options.uts,
        "UsernsMode": options.userns_mode,
        "CgroupnsMode": options.cgroup,
        "CgroupParent": options.cgroup_parent,
        "Runtime": options.runtime,
        "Annotations": dict(text.partition("=")[::2] for text in options.annotations),
        "StorageOpt": dict(text.partition("=")[::2] for text in options.storage_opt),
        "Tmpfs": dict(text.partition(":")[::2] for text in options.tmpfs),
        "ShmSize": options.shm_size,
        "MemorySwap": options.memswap_limit,
        "MemorySwappiness": options.mem_swappiness,
        "OomKillDisable": options.oom_kill_disable,
        "CpusetCpus": options.cpuset,
        "CpuShares": options.cpu_shares,
        "CpuPeriod": options.cpu_period,
        "CpuQuota": options.cpu_quota,
        "CpuRealtimePeriod": options.cpu_rt_period,
        "CpuRealtimeRuntime": options.cpu_rt_runtime,
        "BlkioWeight": options.blkio_weight,
        "BlkioWeightDevice": _per_device(options.blkio_weight_device, "Weight"),
        "BlkioDeviceReadBps": _per_device(options.device_read_bps, "Rate"),
        "BlkioDeviceWriteBps": _per_device(options.device_write_bps, "Rate"),
        "BlkioDeviceReadIOps": _per_device(options.device_read_iops, "Rate"),
        "BlkioDeviceWriteIOps": _per_device(options.device_write_iops, "Rate"),
    }
    unprotected: dict[str, Any] = {"MaskedPaths": [], "ReadonlyPaths": []}
    return {key: value for key, value in fields.items() if value} | (
        unprotected if UNCONFINED_PATHS in options.security_opt else {}
    )


def is_about_tuning(warning: str, options: RunOptions) -> bool:
    """Return whether a warning of the engine is about one of `options` without which the container still works."""
    return any(getattr(options, name) and part in warning for name, part in _TUNING.items())


def _gpu_requests(options: RunOptions, assigned: Iterable[GenericResource]) -> list[GpuRequest]:
    """Return the requests, with the assigned GPUs in place of a number, which would always select the first ones."""
    ids = [unit.id for unit in assigned if GPU in unit.kind.lower() and _GPU_ID.fullmatch(unit.id)]
    requests = map(parse_gpus, options.gpus)
    return [request._replace(number=0, ids=ids) if ids and request.number else request for request in requests]


def _device_requests(options: RunOptions, assigned: Iterable[GenericResource]) -> list[dict[str, Any]]:
    requests: list[dict[str, Any]] = [
        {
            "Driver": request.driver,
            "Count": request.number,
            "DeviceIDs": request.ids,
            "Capabilities": [request.capabilities],
            "Options": request.options,
        }
        for request in _gpu_requests(options, assigned)
    ]
    if names := list(filter(is_cdi_name, options.devices)):
        requests.append({"Driver": CDI, "DeviceIDs": names})
    return requests


def _per_device(items: Iterable[str], field: str) -> list[dict[str, Any]]:
    return [{"Path": path, field: int(number)} for path, number in (item.split(":") for item in items)]
