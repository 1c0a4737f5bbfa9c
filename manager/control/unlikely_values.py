"""Warnings about values in a service's spec that are valid, but almost surely mistakes."""

import re
from collections.abc import Iterator

from core.model import ServiceSpec

_PAGE = 4096
"""Bytes. A tmpfs cannot be smaller, and a log file of this size holds a few lines."""


def unlikely_values(spec: ServiceSpec) -> Iterator[str]:
    """Yield a warning for each mode that was meant as octal, and for each size that lacks its unit."""
    container, log = spec.task.container, spec.task.log_driver
    tmpfs = {f"the tmpfs {mount.target}": mount.tmpfs for mount in container.mounts if mount.tmpfs}
    modes = {f"the secret {item.secret_name}": item.file.mode for item in container.secrets}
    modes |= {f"the config {item.config_name}": item.file.mode for item in container.configs}
    modes |= {name: options.mode for name, options in tmpfs.items()}
    for name, mode in modes.items():
        if _looks_octal(str(mode)):
            yield f"service {spec.name}: the mode {mode} of {name} is decimal, and means 0{mode:o}: write 0{mode}"
    sizes = {f"the size of {name}": options.size_bytes for name, options in tmpfs.items()}
    sizes["the size of /dev/shm"] = container.run_options.shm_size if container.run_options else 0
    if log and re.fullmatch("[0-9]{1,4}", limit := log.options.get("max-size", "")):
        sizes["the log's max-size"] = int(limit)
    for name, size in sizes.items():
        if 0 < size <= _PAGE:
            yield f"service {spec.name}: {name} is only {size} bytes: add a unit, such as {size}m"


def _looks_octal(digits: str) -> bool:
    """Return whether the digits are a usual mode: the group has at most the owner's rights, and others the group's."""
    return bool(re.fullmatch("1?[4-7][04-7]{2}", digits)) and digits[-3] >= digits[-2] >= digits[-1]
