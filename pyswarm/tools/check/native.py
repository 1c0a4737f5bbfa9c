"""Checks what the native executor needs from this machine."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from core.linux.cgroups import layout
from pyswarm.tools.check.findings import Finding, Status, judged, limit_findings
from worker.executor.native.confinement import apparmor
from worker.executor.native.confinement.build import INIT_PROGRAM
from worker.executor.native.confinement.host import this_host
from worker.executor.native.runtime import usable_runtimes

_OLDEST_KERNEL = (5, 10)
"""The first with overlayfs's option `volatile`."""
_LIMITS = {"memory": "memory", "cpu_quota": "CPU", "pids": "process"}
_OPTIONAL = (
    (INIT_PROGRAM, "tini", "services with --init"),
    ("skopeo", "skopeo", "on a manager, lookups of images' digests"),
    ("ps", "procps", "calls of `docker top`"),
)
"""Programs, with their packages and the features that need them."""
_RUNC = ("runc", "runc", "under this AppArmor, the router and services with no-new-privileges")


def native_findings() -> Iterator[Finding]:
    host, runtimes = this_host(), usable_runtimes(layout())
    runtime = next(filter(shutil.which, runtimes), runtimes[0])
    programs = {"conmon": "watch containers", runtime: "start containers", "podman": "pull images"}
    problems = [
        f"{name} is missing; the native executor needs it to {purpose}: run `apt install {name}`"
        for name, purpose in programs.items()
        if not shutil.which(name)
    ]
    if host.kernel < _OLDEST_KERNEL:
        found, oldest = (".".join(map(str, version)) for version in (host.kernel, _OLDEST_KERNEL))
        problems.append(f"Linux {found} is too old for the native executor: install {oldest} or later")
    if not _has_overlay():
        problems.append("the kernel module overlay is missing: run `modprobe overlay`, or install the kernel's modules")
    yield from judged("executor", problems, f"native, with {', '.join(programs)}")
    optional = (*_OPTIONAL, _RUNC) if apparmor.confines_crun() else _OPTIONAL
    for name, package, users in optional:
        if not shutil.which(name):
            problem = f"{name} is missing; {users} need it: run `apt install {package}`"
            yield Finding("executor", Status.WARNING, problem)
    missing = [name for feature, name in _LIMITS.items() if feature not in host.cgroup_features]
    yield from limit_findings(missing, "2" if host.has_cgroup2 else "1")


def _has_overlay() -> bool:
    if "overlay" in Path("/proc/filesystems").read_text().split():
        return True
    modprobe = shutil.which("modprobe")
    return bool(modprobe and not subprocess.run([modprobe, "--dry-run", "overlay"], capture_output=True).returncode)
