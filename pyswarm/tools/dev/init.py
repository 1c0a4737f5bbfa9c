"""The first process of a simulated host: a minimal init system.

It mounts the host's own /run, /etc/docker, /srv/host and state folders. Then it starts the Docker Engine unless the
host is native, and the pyswarm daemon if the host belongs to a cluster. After that, it only reaps orphaned processes.
If it is killed, the kernel kills all processes of the host.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import uuid
from dataclasses import asdict, dataclass
from pathlib import Path

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.launch import LOG, detached
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR, NODE_FILE
from pyswarm.tools.dev.disk import IMAGE
from pyswarm.tools.dev.shell import run
lazy from pyswarm.tools.dev.hardened import start_firewall, start_stub_resolver

OWN_FOLDER = "/srv/host"
"""Each host has its own files here, and keeps them when it is off. The user's other folders are the machine's."""
ENGINE_SOCKET = "/run/docker.sock"
HYBRID_CGROUPS = Path("/sys/fs/cgroup/unified")
CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
# `pause_threshold` is the share of time that containerd may spend on garbage collections. If the disk is
# in memory, a collection takes microseconds. With the default of 2 %, containerd would then check a hundred
# times per second whether to repeat the collection.
_CONTAINERD_CONFIG = """
version = 2
root = "/var/lib/docker/containerd"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
[plugins."io.containerd.gc.v1.scheduler"]
pause_threshold = 0.0001
"""


@dataclass(frozen=True)
class Boot:
    """The arguments of the host's first process."""

    name: str
    disk: str
    cgroup_parent: str
    hardened: bool
    native: bool

    def dump(self) -> str:
        return json.dumps(asdict(self))


def main() -> None:
    boot = Boot(**json.loads(sys.argv[1]))
    disk = Path(boot.disk)
    socket.sethostname(boot.name)
    mount_own_folders(disk)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    if boot.hardened:
        start_firewall()
        start_stub_resolver()
    if not boot.native:
        start_containerd(disk)
        start_engine(disk, boot.cgroup_parent)
    elif HYBRID_CGROUPS.is_mount():  # crun refuses hybrid cgroups if this tree has a controller
        run("umount", str(HYBRID_CGROUPS))
        run("mount", "-t", "tmpfs", "tmpfs", str(HYBRID_CGROUPS))  # crun still writes to this folder of the machine
    if belongs_to_cluster():
        detached(DEFAULT_SOCKET)
    (disk / "booted").touch()
    reap_forever()


def mount_own_folders(disk: Path) -> None:
    # Mount a new /sys, which shows only this host's network devices. Keep the cgroups of the old /sys.
    keep = disk / "cgroup"
    keep.mkdir(exist_ok=True)
    run("mount", "--rbind", "/sys/fs/cgroup", str(keep))
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "--rbind", str(keep), "/sys/fs/cgroup")
    run("umount", "-l", str(keep))
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    Path("/run/lock").mkdir()
    data = disk
    if (disk / IMAGE).exists():
        data = disk / "mounted"
        data.mkdir(exist_ok=True)
        run("mount", "-t", "ext4", "-o", "loop", str(disk / IMAGE), str(data))
        Path("/run/boot_id").write_text(f"{uuid.uuid4()}\n")  # programs detect a possible loss of data by a new id
        run("mount", "--bind", "/run/boot_id", "/proc/sys/kernel/random/boot_id")
    for own, place in (
        (disk / "etc-docker", "/etc/docker"),
        (data / "docker", "/var/lib/docker"),
        (data / "pyswarm", DEFAULT_STATE_DIR),
        (disk / "log", LOG.parent),
        (data / "own", OWN_FOLDER),
    ):
        own.mkdir(mode=0o700, exist_ok=True)
        Path(place).mkdir(parents=True, exist_ok=True)
        run("mount", "--bind", str(own), str(place))


def start_containerd(disk: Path) -> None:
    config = disk / "containerd.toml"
    config.write_text(_CONTAINERD_CONFIG)
    _start(disk, "containerd", "--config", str(config), "--log-level=warn")


def start_engine(disk: Path, cgroup_parent: str) -> None:
    _start(
        disk,
        "dockerd",
        "--host=unix://" + ENGINE_SOCKET,
        "--containerd=" + CONTAINERD_SOCKET,
        "--exec-opt=native.cgroupdriver=cgroupfs",
        "--cgroup-parent=" + cgroup_parent,
        "--log-level=warn",
    )


def _start(disk: Path, *command: str) -> None:
    with (disk / f"{command[0]}.log").open("ab") as log:
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)


def belongs_to_cluster() -> bool:
    return (DEFAULT_STATE_DIR / NODE_FILE).exists()


def reap_forever() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
    while True:
        try:
            os.wait()
        except ChildProcessError:
            # There is no child process at the moment. The host keeps running.
            signal.sigtimedwait([signal.SIGCHLD], 1)


if __name__ == "__main__":
    main()
