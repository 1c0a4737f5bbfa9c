"""Reads the node's memory, its stalls and the kernel's kills, and finds the cgroups of build steps."""

import re
import time
from collections.abc import Iterable
from pathlib import Path

from core.linux.cgroups import Cgroup
from core.linux.inotify import NewEntries
from core.linux.kernel_log import last_global_oom_kill
from core.linux.memory import read_memory
from worker.eviction.rules import Reading
from worker.usage.reader import kernel_text

_BUILDKIT = "buildkit"
_STEPS = (f"{_BUILDKIT}/*/", "*.slice:docker:*/")
"""The cgroups of BuildKit's steps beside the engine's containers, with the cgroup drivers cgroupfs and systemd."""


class NodeMemory:
    def __init__(self, processes: Path = Path("/proc")) -> None:
        self._processes = processes
        self._kills = self._count_kills()
        self._last_record, _ = last_global_oom_kill()

    def read(self) -> Reading:
        """Return the present figures. A kernel without pressure stall information shows no stalls."""
        memory = read_memory(self._processes)
        stalled = _number_after("full .*total=", kernel_text(f"{self._processes}/pressure/memory")) / 1e6
        return Reading(time.monotonic(), memory.total, memory.available, memory.swap_used, memory.swap_free, stalled)

    def new_kill(self) -> str:
        """Return the cgroup in which the kernel has killed for the node's memory since the last call; else ''."""
        kills = self._count_kills()
        if kills == self._kills:
            return ""
        self._kills = kills
        number, cgroup = last_global_oom_kill()
        if number <= self._last_record:
            return ""  # a task has only exceeded its own limit
        self._last_record = number
        return cgroup

    def _count_kills(self) -> int:
        return _number_after("oom_kill ", kernel_text(f"{self._processes}/vmstat"))


class BuildSteps:
    """Looks only beside the daemon's and the tasks' cgroups, so it finds no builds of another engine."""

    def __init__(self, entries: NewEntries) -> None:
        self._entries = entries
        own = re.findall(r"(?m)^\d+:(?:memory)?:(.*)", kernel_text("/proc/self/cgroup"))
        self._parents = {Cgroup(path).parent.path for path in own[:1]}

    def look_beside(self, cgroups: Iterable[str]) -> None:
        self._parents |= {Cgroup(path).parent.path for path in cgroups}

    def find(self) -> list[Cgroup]:
        """Return the running steps, and watch the folders in which new ones appear."""
        found = []
        for parent in self._parents:
            folder = Cgroup(parent).folder("memory")
            self._entries.watch(folder)
            self._entries.watch(folder / _BUILDKIT)
            found += [Cgroup(f"{parent}/{step.relative_to(folder)}") for name in _STEPS for step in folder.glob(name)]
        return found


def _number_after(pattern: str, text: str) -> int:
    found = re.search(rf"{pattern}(\d+)", text)
    return int(found[1]) if found else 0
