"""Runs the OCI configuration of a task with only a runtime, in namespaces that end with the run."""

import io
import json
import subprocess
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from core.model import MountType, Task
from pyswarm.tools.dev.image import built_from_busybox
from worker.executor.native.confinement.build import build_config
from worker.executor.native.confinement.facts import Bind, Place
from worker.executor.native.confinement.mounts import NETWORK_FILES

RUNTIMES = ("crun", "runc")
HOSTNAME = "box"
_UNSHARE = ("unshare", "--net", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child")
_RUN = """
unshare --net=network ip link set lo up
[ "$0" = runc ] || [ ! -e /sys/fs/cgroup/unified ] || umount /sys/fs/cgroup/unified
exec "$0" --root "$PWD/state" run "$1"
"""
"""crun refuses hybrid cgroups."""


def busybox_with(files: Mapping[str, str] = {}, links: Mapping[str, str] = {}) -> bytes:
    """Return the archive of a root file system. The files and symbolic links replace busybox's own entries."""
    buffer, replaced = io.BytesIO(), (*files, *links)
    with tarfile.open(fileobj=io.BytesIO(built_from_busybox())) as base, tarfile.open(fileobj=buffer, mode="w") as tar:
        for entry in base:
            if not any(Path(entry.name).is_relative_to(name) for name in replaced):
                tar.addfile(entry, base.extractfile(entry) if entry.isfile() else None)
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text.encode())
            tar.addfile(entry, io.BytesIO(text.encode()))
        for name, target in links.items():
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = tarfile.SYMTYPE, target
            tar.addfile(entry)
    return buffer.getvalue()


def make_bundle(folder: Path, archive: bytes, task: Task, image: Mapping[str, Any]) -> dict[str, Any]:
    """Unpack the root, and write and return the configuration. Volumes are empty."""
    (folder / "rootfs").mkdir(parents=True)
    subprocess.run(["tar", "-C", folder / "rootfs", "-x"], input=archive, check=True)
    binds = [Bind(folder / Path(path).name, path, False) for path in NETWORK_FILES]
    for bind in binds:
        Path(bind.source).write_text(f"# {bind.target} of the task\n")
    targets = [mount.target for mount in task.spec.container.mounts if mount.type == MountType.VOLUME]
    volumes = {target: folder / f"volume-{number}" for number, target in enumerate(targets)}
    for volume in volumes.values():
        volume.mkdir()
    (folder / "network").touch()
    network = None if "host" in task.spec.node_networks else folder / "network"
    config = build_config(
        task, image, Place(folder / "rootfs", f"/pyswarm-{task.id}", network, HOSTNAME, binds, volumes)
    )
    (folder / "config.json").write_text(json.dumps(config))
    return config


def run_bundle(folder: Path, runtime: str, task: Task) -> subprocess.CompletedProcess[str]:
    command = [*_UNSHARE, "sh", "-ec", _RUN, runtime, task.id]
    return subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
