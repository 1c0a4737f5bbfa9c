"""Reads the counters of the machine and of containers from the kernel's files, without the Docker Engine."""

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import psutil

from core.linux.cgroups import parse_groups
from core.linux.memory import read_memory
from worker.usage.counters import Counters, parse_interfaces, parse_v1, parse_v2
from worker.usage.sample import Machine


@dataclass(frozen=True, slots=True)
class RunningContainer:
    id: str
    pid: int
    """The id of the container's first process."""
    has_own_network: bool = True


def read_machine() -> Machine:
    times, memory = psutil.cpu_times(), read_memory()
    used = times.user + times.nice + times.system + times.irq + times.softirq
    return Machine(os.cpu_count() or 1, used, memory.used, memory.total)


class CounterReader:
    """`cgroups` and `processes` are the folders where the kernel's cgroup and proc file systems are mounted."""

    def __init__(self, cgroups: Path = Path("/sys/fs/cgroup"), processes: Path = Path("/proc")) -> None:
        self._cgroups = cgroups
        self._processes = processes
        self._is_v2 = (cgroups / "cgroup.controllers").exists()

    def read(self, containers: Iterable[RunningContainer]) -> dict[str, Counters]:
        """Return the counters by the container's id. Containers that have ended are missing.

        This takes about 0.3 ms for each container, so call it in a thread. Several threads may call it.
        """
        found = {container.id: self._read(container) for container in containers}
        return {container_id: counters for container_id, counters in found.items() if counters.cpu}

    def _read(self, container: RunningContainer) -> Counters:
        """Return no counters if the container has ended."""
        process = f"{self._processes}/{container.pid}"
        groups = parse_groups(kernel_text(f"{process}/cgroup"), container.id)
        if not groups:
            return Counters()
        interfaces = parse_interfaces(kernel_text(f"{process}/net/dev") if container.has_own_network else "")

        def read_v1(controller: str, name: str) -> str:
            group = groups.get(controller)
            return kernel_text(f"{self._cgroups}/{controller}{group}/{name}") if group else ""

        if self._is_v2:
            return parse_v2(lambda _, name: kernel_text(f"{self._cgroups}{groups['']}/{name}"), interfaces)
        return parse_v1(read_v1, interfaces)


def kernel_text(path: str) -> str:
    """Return the text of a file, or an empty text if it does not exist any more."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read().decode()
    except OSError:
        return ""
