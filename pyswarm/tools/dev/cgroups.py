"""The cgroups of simulated hosts.

A host's processes are in `<lab>/<host>/system`, and its containers are in `<lab>/<host>/containers`.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

_ROOT = Path("/sys/fs/cgroup")
_V1_CONTROLLERS = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd")


class HostCgroup:
    """The code for cgroup v2 is untested."""

    def __init__(self, lab: str, host: str) -> None:
        self._path = f"{lab}/{host}"
        self._v2 = (_ROOT / "cgroup.controllers").exists()
        self._hierarchies = [_ROOT] if self._v2 else [_ROOT / c for c in _V1_CONTROLLERS if (_ROOT / c).is_dir()]

    @property
    def engine_parent(self) -> str:
        """For the option `--cgroup-parent` of dockerd and of pyswarm's daemon."""
        return f"/{self._path}/containers"

    def create(self) -> None:
        for hierarchy in self._hierarchies:
            group = hierarchy
            for part in (*self._path.split("/"), "system"):
                if self._v2:
                    self._delegate(group)
                group = group / part
                group.mkdir(exist_ok=True)
                if hierarchy.name == "cpuset" and not self._v2:
                    self._inherit_cpus(group)

    def members(self) -> list[Path]:
        """Return `cgroup.procs` files. To move a process to the host, write its id to each file."""
        return [hierarchy / self._path / "system" / "cgroup.procs" for hierarchy in self._hierarchies]

    def freeze(self) -> None:
        self._set_frozen(True)

    def thaw(self) -> None:
        self._set_frozen(False)

    def thaw_containers(self) -> None:
        """Thaw the paused containers. With cgroup v1, a killed process does not end while it is frozen."""
        for state in (_ROOT / "freezer" / self._path).glob("containers/*/freezer.state"):
            with suppress(OSError):  # the container has ended
                state.write_text("THAWED")

    def kill(self) -> None:
        """Kill all processes of the host, but not those of its containers."""
        for members in self.members():
            with suppress(FileNotFoundError):
                for pid in members.read_text().split():
                    with suppress(ProcessLookupError):
                        os.kill(int(pid), signal.SIGKILL)

    def remove(self) -> None:
        """Call this after the host's processes have ended.

        With cgroup v1, the Docker Engine also creates groups in the hierarchy `unified`.
        """
        for hierarchy in (*self._hierarchies, _ROOT / "unified"):
            top = hierarchy / self._path
            for folder, _, _ in os.walk(top, topdown=False):
                remove_group(Path(folder))
            lab = top.parent
            with suppress(FileNotFoundError):  # another thread may have removed the lab's group
                if not any(entry.is_dir() for entry in lab.iterdir()):
                    remove_group(lab)

    def _set_frozen(self, frozen: bool) -> None:
        if self._v2:
            (_ROOT / self._path / "cgroup.freeze").write_text("1" if frozen else "0")
        else:
            (_ROOT / "freezer" / self._path / "freezer.state").write_text("FROZEN" if frozen else "THAWED")

    @staticmethod
    def _inherit_cpus(group: Path) -> None:
        for setting in ("cpuset.cpus", "cpuset.mems"):
            if not (group / setting).read_text().strip():
                (group / setting).write_text((group.parent / setting).read_text())

    @staticmethod
    def _delegate(group: Path) -> None:
        """Enable controllers for the groups directly inside `group`."""
        available = (group / "cgroup.controllers").read_text().split()
        wanted = [name for name in ("cpu", "memory", "pids", "cpuset", "io") if name in available]
        (group / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in wanted))


def remove_group(group: Path, seconds: float = 30.0) -> None:
    """A cgroup stays busy for a moment after its last process has ended, so retry."""
    end = time.monotonic() + seconds
    while True:
        try:
            group.rmdir()
        except FileNotFoundError:
            return
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.02)
        else:
            return
