"""Chooses the OCI runtime, and builds its command lines."""

import shutil
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from core.linux.cgroups import Layout, layout
from core.model import ContainerSpec
from worker.executor.native.confinement import apparmor
from worker.executor.native.confinement.security import has_no_new_privileges
from worker.task_errors import TaskError


def usable_runtimes(cgroups: Layout) -> tuple[str, ...]:
    """Return the runtimes that work with these cgroups, the fastest first."""
    return ("runc",) if cgroups is Layout.HYBRID else ("crun", "runc")


def find_runtime() -> str:
    """Return the name of the best installed runtime. Raises TaskError if conmon or the runtime is missing."""
    usable = usable_runtimes(layout())
    found = next(filter(shutil.which, usable), "")
    if missing := [name for name in ("conmon", found or usable[0]) if not shutil.which(name)]:
        raise TaskError(f"the native executor needs {' and '.join(missing)}: run `apt install {' '.join(missing)}`")
    return found


def runtime_for(spec: ContainerSpec, best: str) -> str:
    """Return the name of the runtime for a new container. `best` is the result of `find_runtime`.

    With no-new-privileges, crun stacks the task's AppArmor profile on its own. No rule matches that stack, so the
    task's processes could not signal each other. Some tasks work nevertheless, so a node without runc still tries.
    """
    if has_no_new_privileges(spec) and apparmor.confines_crun() and shutil.which("runc"):
        return "runc"
    return best


@dataclass(frozen=True)
class Runtime:
    name: str
    root: Path
    """The folder for the runtime's own state. All containers share it."""

    @cached_property
    def program(self) -> str:
        return shutil.which(self.name) or self.name

    @property
    def options(self) -> list[str]:
        return ["--root", str(self.root)]

    def command(self, *arguments: str) -> list[str]:
        return [self.program, *self.options, *arguments]

    def forget(self, container_id: str) -> None:
        """Delete the state of a container whose cgroup is removed. This saves the process of `delete`."""
        shutil.rmtree(self.root / container_id, ignore_errors=True)
