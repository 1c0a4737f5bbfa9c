"""A Debian system that runs systemd as its first process, in namespaces of this machine."""

import os
import re
import subprocess
import sys
from pathlib import Path

from pyswarm.client.archive.build import VERSION_FILE
from pyswarm.tools.dev.cgroups import HostCgroup
from tests.support.lab.cluster import CONFIG
from tests.support.lab.images import build_images
from tests.support.system.cgroups import occupy_controllers
from tests.support.system.debian_13 import debian_system
from tests.support.waiting import wait_for

RECIPE = Path(__file__).parents[3] / "vagrant/pyswarm-machine"
"""The recipe from which `examples/images/build` makes a Debian system with systemd and a Docker Engine."""

SERVE = 'CMD ["sh", "-c", "mkdir /www && hostname >/www/index.html && exec httpd -f -h /www"]'
"""Makes busybox an image for the Vagrantfile's service."""
ADDRESS = "192.0.2.1"
_ONLY_SSHD = ("apt", "dbus", "iproute2", "openssh-server", "procps", "sudo", "systemd-sysv")

_BOOT = f"""
set -eu
if ! ip link show eth0 >/dev/null 2>&1; then
    ip link set lo up
    ip link add eth0 type bridge
    ip address add {ADDRESS}/24 dev eth0
    ip link set eth0 up
fi
mount --make-rprivate /
mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mkdir -p dev/net dev/pts dev/shm old
touch dev/net/tun && mount --bind /dev/net/tun dev/net/tun
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mount -t cgroup2 cgroup2 sys/fs/cgroup
else
    mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
    for group in cpu cpuacct cpuset memory devices freezer blkio pids none,name=systemd; do
        mkdir "sys/fs/cgroup/${{group#none,name=}}"
        mount -t cgroup -o "$group" cgroup "sys/fs/cgroup/${{group#none,name=}}"
    done
    {occupy_controllers("sys/fs/cgroup")}
    [ -z "$2" ] || {{ mkdir sys/fs/cgroup/unified && mount -t tmpfs tmpfs sys/fs/cgroup/unified; }}
fi
pivot_root . old
umount -l /old
exec env -i container=other PATH=/usr/sbin:/usr/bin /sbin/init
"""


def build_package(architecture: str = "") -> Path:
    """Build pyswarm's Debian package, by default for this machine's architecture, and return its path."""
    project = RECIPE.parents[1]
    environment = os.environ | {"PYSWARM_VENV": sys.prefix, "PYSWARM_ARCHITECTURE": architecture}
    built = subprocess.run([project / "scripts/package"], env=environment, stdout=subprocess.PIPE, check=True)
    return project / built.stdout.decode().strip()


def with_version(package: Path, version: str, folder: Path) -> Path:
    """Return a copy of the package that has another version. It is unpacked in `folder`."""
    subprocess.run(["dpkg-deb", "-R", package, folder], check=True)
    archive, files = folder / "usr/lib/pyswarm/archive.tar.gz", folder.with_name(f"{folder.name}-archive")
    files.mkdir()
    subprocess.run(["tar", "-C", files, "-xf", archive], check=True)
    for described in (folder / "DEBIAN/control", *files.glob("lib/*/*/pyswarm_*.dist-info/METADATA")):
        described.write_text(re.sub("(?m)^Version: .*", f"Version: {version}", described.read_text()))
    (files / VERSION_FILE).write_text(f"{version}\n")
    subprocess.run(["tar", "-C", files, "-I", "gzip -1", "-cf", archive, "."], check=True)
    built = folder.with_suffix(".deb")
    subprocess.run(["dpkg-deb", "-Zzstd", "-z1", "-b", folder, built], check=True, stdout=subprocess.DEVNULL)
    return built


class DebianMachine:
    """A machine with Debian, systemd and a Docker Engine. `disk` is its root folder."""

    def __init__(self, disk: Path, name: str = "debian") -> None:
        self.disk = disk
        self._cgroup = HostCgroup(CONFIG.name, name)
        self._outer: subprocess.Popen[bytes] | None = None

    def install_system(self, debian_13: bool = False, only_sshd: bool = False) -> None:
        """Build and unpack this machine's release, or Debian 13. Skip the test if apt cannot reach a mirror.

        With `only_sshd`, the system has neither an engine nor Python.
        """
        if debian_13:
            packages = _ONLY_SSHD if only_sshd else [*(RECIPE / "packages").read_text().split(), "docker-cli"]
            archive = str(debian_system(packages, RECIPE / "setup"))
        elif only_sshd:
            archive = str(debian_system(_ONLY_SSHD, RECIPE / "setup", "bookworm"))
        else:
            (archive,) = build_images(str(RECIPE))
        self.disk.mkdir()
        subprocess.run(["tar", "-C", self.disk, "-xf", archive], check=True)

    def boot(self, network: str = "", for_crun: bool = False) -> None:
        """`network` names a network namespace that has an eth0. Without it, the machine is isolated.

        `for_crun` prevents hybrid cgroups, which crun refuses.
        """
        self._cgroup.create()
        enter = 'for file in $0; do echo 0 > "$file"; done; exec "$@"'
        namespaces = ("--cgroup", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child")
        unshare = ("nsenter", f"--net=/run/netns/{network}", "unshare") if network else ("unshare", "--net")
        self._outer = subprocess.Popen(
            [
                *("sh", "-c", enter, " ".join(map(str, self._cgroup.members()))),
                *(*unshare, *namespaces, "sh", "-c", _BOOT, "boot", str(self.disk), "yes" if for_crun else ""),
            ],
            stdin=subprocess.DEVNULL,
            stdout=sys.stderr,
            start_new_session=True,
        )
        ready = ("docker", "version") if (self.disk / "usr/bin/docker").exists() else ("systemctl", "is-active", "ssh")
        wait_for("the machine's services run", lambda: self.run(*ready, check=False).returncode == 0)

    def shut_down(self) -> None:
        """Let systemd stop all services, and wait until the machine is off."""
        self.run("systemctl", "poweroff", check=False)  # the command ends with the machine
        self.wait_until_off()

    def wait_until_off(self) -> None:
        assert self._outer is not None
        self._outer.wait(600)
        self.poweroff()

    def poweroff(self) -> None:
        if self._outer is not None:
            self._outer.kill()
            self._outer.wait()
        self._cgroup.remove()

    def path(self, inside: str) -> Path:
        """Convert a path on the running machine to a path on this one."""
        return Path(f"/proc/{self._pid()}/root{inside}")

    def _pid(self) -> str:
        assert self._outer is not None
        return Path(f"/proc/{self._outer.pid}/task/{self._outer.pid}/children").read_text().strip()

    def run(self, *command: str, check: bool = True, input: bytes | None = None) -> subprocess.CompletedProcess[str]:
        """Run `command` as root on the machine. If `check` is set, a failure of the command fails the test."""
        pid = self._pid()
        environment = (
            "env",
            "-i",
            "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
            "HOME=/root",
            "DEBIAN_FRONTEND=noninteractive",
        )
        done = subprocess.run(["nsenter", "-t", pid, "-a", *environment, *command], input=input, capture_output=True)
        output, errors = done.stdout.decode(), done.stderr.decode()
        assert not check or done.returncode == 0, f"{' '.join(command)}: {output}{errors}"
        return subprocess.CompletedProcess(command, done.returncode, output, errors)
