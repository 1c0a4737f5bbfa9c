"""Reads, freezes, empties and removes the cgroup that the runtime has created for a container.

The native executor's groups are outside systemd's units, so systemd stops no container when it stops the daemon.
"""

import errno
import os
import signal
import time
from collections import Counter
from contextlib import suppress
from enum import Enum
from functools import cache
from pathlib import Path
from typing import NamedTuple

from core.linux.pids import machine_limit

ROOT = Path("/sys/fs/cgroup")
_PROCESSES = Path("/proc")
_SECONDS = 10.0
"""The time that processes have to freeze or to die. They cannot while they wait for a disk."""
_POLL_SECONDS = 0.005
_SHARE_OF_PIDS = 0.8


class Layout(Enum):
    V1 = "v1"
    HYBRID = "hybrid"
    """The hierarchies of v1, and one of v2 that has controllers too."""
    V2 = "v2"


@cache
def layout(root: Path = ROOT) -> Layout:
    if (root / "cgroup.controllers").exists():
        return Layout.V2
    return Layout.HYBRID if _text(root / "unified" / "cgroup.controllers").strip() else Layout.V1


class Freezer(NamedTuple):
    """The file that freezes a group, and its two values."""

    path: Path
    thawed: str
    frozen: str


class Cgroup:
    """`path` begins with a slash. The group need not exist. The methods that change it block, and raise OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._is_v2 = layout() is Layout.V2

    @property
    def freezer(self) -> Freezer:
        name, thawed, frozen = ("cgroup.freeze", "0", "1") if self._is_v2 else ("freezer.state", "THAWED", "FROZEN")
        return Freezer(self.folder("freezer") / name, thawed, frozen)

    @property
    def parent(self) -> Cgroup:
        return Cgroup(self.path.rpartition("/")[0] or "/")

    def limit_pids(self) -> None:
        """Keep some of the machine's process ids for processes outside the group, unless it has a limit already."""
        limit = self.folder("pids") / "pids.max"
        with suppress(OSError):  # the machine may lack this controller
            if limit.read_text().strip() == "max":
                limit.write_text(str(int(machine_limit() * _SHARE_OF_PIDS)))

    def pids(self) -> list[int]:
        """Return the processes in the group and in the groups inside it."""
        groups = (Path(group) for group, _, _ in os.walk(self.folder("freezer")))
        return [int(pid) for group in groups for pid in _text(group / "cgroup.procs").split()]

    def had_oom_kill(self) -> bool:
        """Return whether the kernel has killed a process of the group for lack of memory."""
        events = _text(self.folder("memory") / ("memory.events" if self._is_v2 else "memory.oom_control"))
        return any(line.startswith("oom_kill ") and line != "oom_kill 0" for line in events.splitlines())

    def held_memory(self) -> int:
        """Return the bytes in memory and swap that only the end of the processes frees, so without the page cache."""
        folder = self.folder("memory")
        sizes = Counter({name: int(size) for name, size in map(str.split, _text(folder / "memory.stat").splitlines())})
        if not self._is_v2:
            return sizes["total_rss"] + sizes["total_shmem"] + sizes["total_swap"]
        swap = int(_text(folder / "memory.swap.current") or 0) - sizes["swapcached"]
        return sizes["anon"] + sizes["shmem"] + sizes["pagetables"] + sizes["kernel_stack"] + swap

    def is_frozen(self) -> bool:
        if self._is_v2:
            return "frozen 1" in _text(self.folder("freezer") / "cgroup.events")
        return _text(self.freezer.path).startswith("FROZEN")

    def freeze(self) -> None:
        """Return when all processes are frozen. If they do not freeze in time, thaw them and raise TimeoutError."""
        end = time.monotonic() + _SECONDS
        while not self.is_frozen():
            if time.monotonic() > end:
                self.thaw()
                raise TimeoutError("its processes do not freeze")
            self.freezer.path.write_text(self.freezer.frozen)  # with v1, a fork at this moment needs a repetition
            time.sleep(_POLL_SECONDS)

    def thaw(self) -> None:
        with suppress(FileNotFoundError):
            self.freezer.path.write_text(self.freezer.thawed)

    def remove(self) -> None:
        """Kill all processes, and remove the group. Raises OSError if some do not die in time."""
        end = time.monotonic() + _SECONDS
        while True:
            self.kill()
            try:
                for top in self._folders():
                    for group, _, _ in os.walk(top, topdown=False):
                        os.rmdir(group)
            except OSError as error:
                if error.errno not in (errno.EBUSY, errno.ENOENT) or time.monotonic() > end:
                    raise
                time.sleep(_POLL_SECONDS)
            else:
                return

    def remove_if_empty(self) -> None:
        for folder in self._folders():
            with suppress(OSError):
                folder.rmdir()

    def kill(self) -> None:
        """Kill all processes, without waiting for their end."""
        if self._is_v2:
            with suppress(OSError):  # the file needs Linux 5.14
                (self.folder("") / "cgroup.kill").write_text("1")
                return
        if pids := self.pids():
            for pid in filter(None, pids):  # 0 is a process of another pid namespace
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.thaw()  # with v1, a frozen process does not die

    def folder(self, controller: str) -> Path:
        return (ROOT if self._is_v2 else ROOT / controller) / self.path.lstrip("/")

    def _folders(self) -> list[Path]:
        """Return the group in each mounted hierarchy."""
        if self._is_v2:
            return [self.folder("")]
        return [self.folder(members.parent.name) for members in ROOT.glob("*/cgroup.procs")]


def _text(path: Path) -> str:
    """Return the text of a file, or an empty text if its group does not exist."""
    try:
        return path.read_text()
    except OSError:
        return ""


def parse_groups(text: str, container_id: str) -> dict[str, str]:
    """Return the container's cgroup for each controller, from /proc/PID/cgroup. In cgroup v2, the key is ''.

    The result is empty if the process does not belong to the container. If the process is in a group inside the
    container's group, the result has the container's group.
    """
    found: dict[str, str] = {}
    for line in text.splitlines():
        _, controllers, path = line.split(":", 2)
        before, separator, after = path.partition(container_id)
        if separator:
            group = before + container_id + after.partition("/")[0]
            found |= dict.fromkeys(controllers.split(","), group)
    return found


def cgroup_of(pid: int, container_id: str) -> Cgroup | None:
    """Return the group of the container with this process; None if the container has ended."""
    with suppress(OSError):
        groups = parse_groups((_PROCESSES / f"{pid}/cgroup").read_text(), container_id)
        if path := groups.get("memory") or groups.get(""):
            return Cgroup(path)
    return None
