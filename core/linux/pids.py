"""Reads how many process ids the machine and a cgroup have, and use. Each thread takes one."""

from contextlib import suppress
from pathlib import Path

from core.linux.filesystems import Usage

_PROC = Path("/proc")
_CGROUPS = Path("/sys/fs/cgroup")


def machine_limit() -> int:
    """Return the number of the machine's process ids. Raises OSError."""
    return min(int((_PROC / "sys/kernel" / name).read_text()) for name in ("pid_max", "threads-max"))


def pid_usage(cgroup: str = "") -> Usage:
    """Return the usage of the machine, or that of `cgroup` if its limit leaves less. Raises OSError."""
    _, _, _, threads, _ = (_PROC / "loadavg").read_text().split()
    used = int(threads.partition("/")[2])
    found = [Usage(used, max(0, machine_limit() - used))]
    if cgroup and (of_group := _usage_of_group(cgroup.strip("/"))):
        found.append(of_group)
    return min(found, key=lambda usage: usage.free)


def _usage_of_group(path: str) -> Usage | None:
    """Return None if the group does not exist, or has no limit."""
    for hierarchy in (_CGROUPS / "pids", _CGROUPS):  # cgroup v1 and v2
        with suppress(OSError):
            limit = (hierarchy / path / "pids.max").read_text().strip()
            used = int((hierarchy / path / "pids.current").read_text())
            if limit != "max":
                return Usage(used, max(0, int(limit) - used))
    return None
