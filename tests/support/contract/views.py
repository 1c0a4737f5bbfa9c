"""Generates specs, and reports what their tasks see: mounts, modes, owners and limits. A seed decides each spec."""

import asyncio
import io
import random
import tarfile
from dataclasses import replace
from difflib import ndiff
from pathlib import Path

from core.model import (
    FileTarget,
    Mount,
    MountType,
    Resources,
    RunOptions,
    SecretReference,
    Task,
    TaskState,
    TmpfsOptions,
    Ulimit,
    VolumeOptions,
)
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.contract.cases import remove
from tests.support.servers.engine_node import Node, make_task

IMAGE = "docker.io/library/owners:latest"
MIB = 2**20
_FOLDERS = {"owned": 0o750, "owned/sub": 0o2775, "empty": 0o711, "declared": 0o770}
_TARGETS = ("/owned", "/owned/sub", "/empty", "/new", "/new/deep", "/tmp", "/link", "/declared", "/run", "/a/b")
_MISSING = ("/run", "/a/b")
"""Only a tmpfs at these targets gets a mode, because runc before 1.1.8 ignores it for a folder that exists."""
_OUTER = ("/owned", "/new", "/run")
"""Other targets are inside these. In a read-only mount, runc cannot create a missing target, but crun sometimes can."""
_FILES = ("word", "in/word", "/owned/word", "/new/word")
_PROBE = r"""
exec 2>&1
id; pwd; umask; echo $HOME; grep CapEff /proc/self/status; cat /proc/self/oom_score_adj
for path in / /dev/shm /run/secrets /a /app /app/deep /etc/hosts /etc/hostname /etc/resolv.conf "$@"; do
    stat -c '%n %F %a %u:%g' $path 2>/dev/null || { echo $path is missing; continue; }
    awk -v path=$path '$5 == path { found = $6 } END { print path, "mount", found }' /proc/self/mountinfo |
        sed -E 's/,(rel|no)atime//'
    awk -v path=$path '$2 == path && $3 == "tmpfs" { print path, $4 }' /proc/mounts | grep -o 'size=[0-9]*k'
    [ -d $path ] && echo $path has $(ls $path 2>/dev/null)
    [ -w $path ] && echo $path is writable
    [ -f $path/file ] && stat -c '%n %a %u:%g' $path/file
done
cd /sys/fs/cgroup
cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us pids/pids.max memory.max cpu.max pids.max 2>/dev/null
"""


def image() -> bytes:
    """Return a root file system whose folders have various owners and modes."""
    buffer = io.BytesIO(built_from_busybox())
    with tarfile.open(fileobj=buffer, mode="a") as tar:

        def add(name: str, kind: bytes, mode: int, link: str = "") -> None:
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode, entry.uid, entry.gid, entry.linkname = kind, mode, 1000, 1001, link
            tar.addfile(entry)

        for name, mode in (_FOLDERS | {"linked": 0o775}).items():
            add(name, tarfile.DIRTYPE, mode)
            if name != "empty":
                add(f"{name}/file", tarfile.REGTYPE, 0o640)
        add("link", tarfile.SYMTYPE, 0o777, "linked")
    return buffer.getvalue()


def _mount(choose: random.Random, target: str, source: Path) -> Mount:
    kind, read_only = choose.choice(list(MountType)[:3]), choose.random() < 0.2
    read_only &= target not in _OUTER
    if kind is MountType.TMPFS:
        options = TmpfsOptions(choose.choice((0, MIB, 5000)), choose.choice((0, 0o700, 0o2750)) * (target in _MISSING))
        return Mount(kind, "", target, read_only, tmpfs=options)
    if kind is MountType.BIND:
        return Mount(kind, str(source), target, read_only)
    name = choose.choice((source.name, source.name if read_only else ""))
    return Mount(kind, name, target, read_only, volume=VolumeOptions(no_copy=choose.random() < 0.3))


def task_of(seed: int, folder: Path = Path("/sources")) -> Task:
    """Return the seed's task. The sources of its bind mounts are in `folder`."""
    choose = random.Random(seed)
    *targets, last = choose.sample(_TARGETS, choose.randint(1, 4))
    file = FileTarget(choose.choice(_FILES), *choose.choices(("0", "1000"), k=2), choose.choice((0o400, 0o444, 0o750)))
    limits = choose.sample((Ulimit("nofile", 500, 900), Ulimit("core", 0, -1), Ulimit("nproc", 4000, 5000)), 2)
    script = _PROBE + "".join(f"ulimit -S{flag}; ulimit -H{flag}\n" for flag in _flags(limits))
    tmpfs = choose.choice(("", ":exec", ":uid=1000,gid=7", ":mode=711,size=1m" if last in _MISSING else ":size=1m"))
    task = make_task(
        *("sh", "-c", script, "probe", *_TARGETS, "/linked", str(Path("/run/secrets", file.name))),
        image=IMAGE,
        user=choose.choice(("", "", "1000", "1000:1001", "4711:77")),
        groups=choose.choice(((), ("1001", "5"))),
        dir=choose.choice(("", "", "/app/deep", "/tmp", "/new/deep")),
        read_only=choose.random() < 0.25,
        mounts=tuple(_mount(choose, path, folder / f"source-{seed}-{index}") for index, path in enumerate(targets)),
        secrets=choose.choice(((), (SecretReference("s1", "word", file),))),
        ulimits=tuple(limits),
        oom_score_adj=choose.choice((100, 500)),
        resources=Resources(
            choose.choice((0, 5 * 10**8)), choose.choice((0, 64 * MIB + 1)), pids=choose.choice((0, 60))
        ),
        run_options=RunOptions(tmpfs=choose.choice(((), (last + tmpfs,))), shm_size=choose.choice((0, 8 * MIB))),
    )
    return replace(task, slot=seed)


def _flags(limits: list[Ulimit]) -> list[str]:
    """Other limits are inherited from the engine or the daemon."""
    return [{"nofile": "n", "core": "c", "nproc": "u"}[limit.name] for limit in limits]


async def view_of(node: Node, seed: int, folder: Path) -> str:
    """Run the seed's task, and return its output. For a task that cannot start, return `fails: ` and the error."""
    task = task_of(seed, folder)
    for mount in task.spec.container.mounts:
        if mount.type is MountType.BIND:
            await asyncio.to_thread(Path(mount.source).mkdir, 0o751)
    await node.run(task)
    status = await node.until(task, TaskState.COMPLETE)
    seen = b"".join(await node.log(task)).decode() if status.state is TaskState.COMPLETE else f"fails: {status.err}"
    await remove(node, task)
    return seen


def differences(engine: dict[str, str], native: dict[str, str]) -> list[str]:
    """Return a report for each seed whose task sees something else. Only the texts of errors may differ."""
    assert engine.keys() == native.keys()
    reports = []
    for seed, theirs in engine.items():
        ours = native[seed]
        if theirs != ours and not (theirs.startswith("fails: ") and ours.startswith("fails: ")):
            spec = task_of(int(seed)).spec.container
            lines = [line for line in ndiff(theirs.splitlines(), ours.splitlines()) if line[0] in "+-"]
            reports.append("\n".join([f"seed {seed} (- engine, + native): {replace(spec, args=())}", *lines]))
    return reports
