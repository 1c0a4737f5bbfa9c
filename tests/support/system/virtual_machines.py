"""Three machines that Vagrant creates from vagrant/Vagrantfile with libvirt: Debian 13 with its own kernel.

QEMU emulates the processors, so programs are 20 to 50 times slower. The box therefore has all packages already.
There is only one manager, because Raft's ten heartbeats a second would take most of each machine's time.
"""

import json
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.checkout import copy_checkout
from tests.support.lab.cluster import CONFIG
from tests.support.lab.encryption import Capture
from tests.support.lab.images import build_images, import_flags
from tests.support.system.debian_13 import debian_system
from tests.support.system.debian_machine import RECIPE, SERVE, build_package
from tests.support.system.libvirt import BRIDGE, Libvirt, run_libvirt
from tests.support.system.ssh import Laptop, new_key
from worker.executor.native.images.names import full_name
from worker.executor.native.images.podman import podman_command
from worker.network.namespace import call_in

ADDRESSES = {"m1": str(CONFIG.subnet[11]), "w1": str(CONFIG.subnet[21]), "w2": str(CONFIG.subnet[22])}
NATIVE = "w2"
_BOX = "debian-13"
_GIGABYTES = 20
_PACKAGES = (
    *(RECIPE / "packages").read_text().split(),
    *("linux-image-cloud-amd64", "initramfs-tools", "udev", "e2fsprogs", "apparmor"),
    *("docker-cli", "docker-buildx", "restic", "conmon", "crun", "runc", "podman", "skopeo", "tini"),
)
_UNUSED = re.compile(r"perl|/(gconv|dpkg|doc|man|zoneinfo)/.")
"""Files of the database's image. Each machine would unpack them for minutes."""
_FILES = {
    "etc/fstab": "/dev/vda / ext4 defaults 0 1\n",
    "etc/hosts": "127.0.0.1 localhost\n",
    "etc/resolv.conf": "",
    "etc/systemd/system.conf.d/slow.conf": "[Manager]\nDefaultTimeoutStartSec=15min\nDefaultDeviceTimeoutSec=15min\n",
    "etc/systemd/network/dhcp.network": "[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n[DHCPv4]\nClientIdentifier=mac\n",
    "etc/systemd/system/pyswarm.service.d/emulated.conf": (
        "[Service]\nExecStart=\nExecStart=/usr/bin/pyswarm daemon --socket-group pyswarm --timeout-factor 10\n"
        "WatchdogSec=1200\n"
    ),
}
_SET_UP = """
mount -t proc proc /proc
mount -t tmpfs tmpfs /dev/shm
/pyswarm/vagrant/install
systemctl unmask systemd-networkd.service
systemctl enable systemd-networkd.service
systemctl mask timers.target haproxy.service e2scrub_reap.service modprobe@.service user@.service
rm /usr/lib/systemd/system-generators/systemd-ssh-generator /etc/update-motd.d/*
# AppArmor would compile a hundred profiles of programs that the box lacks.
find /etc/apparmor.d -maxdepth 1 -type f ! -name crun ! -name runc ! -name podman ! -name busybox -delete
systemctl disable podman.service podman-auto-update.service podman-clean-transient.service podman-restart.service
ldconfig
/usr/lib/systemd/systemd-update-done
: >/etc/machine-id
"""
# Vagrant adds this file of the user to the project's Vagrantfile.
_USER_VAGRANTFILE = """
Vagrant.configure("2") do |config|
  config.vm.boot_timeout = 1800
  config.ssh.insert_key = false
  config.vm.allowed_synced_folder_types = [:rsync]
  %w[{names}].each do |name|
    config.vm.define name do |node|
      node.vm.provider "libvirt" do |v|
        v.driver, v.cpu_mode, v.cpu_model = "qemu", "custom", "qemu64"
        v.default_prefix = ""
        v.graphics_type = "none"
        v.serial type: "file", source: {{ path: "{folder}/#{{name}}.log" }}
        v.kernel, v.initrd = "{folder}/vmlinuz", "{folder}/initrd.img"
        v.cmd_line = "root=/dev/vda console=ttyS0 quiet net.ifnames=0"
        v.cmd_line += " mitigations=off init_on_alloc=0 norandmaps cryptomgr.notests" # faster under emulation
        engine = %w[docker.service docker.socket containerd.service]
        v.cmd_line += engine.map {{ |unit| " systemd.mask=#{{unit}}" }}.join if name == "{native}"
      end
    end
  end
end
"""


class VirtualMachines:
    """The laptop may log in as root, with a machine's name or address."""

    def __init__(self, folder: Path, libvirt: Libvirt) -> None:
        self.laptop = Laptop(folder)
        self.project = copy_checkout(folder / "project")
        self._folder = folder
        self._libvirt = libvirt

    def vagrant(self, *arguments: str) -> None:
        settings = {
            "VAGRANT_CWD": str(self.project / "vagrant"),
            "VAGRANT_HOME": str(self._folder / "home"),
            "VAGRANT_CHECKPOINT_DISABLE": "1",
            "PYSWARM_PROVIDER": "libvirt",
            "PYSWARM_BOX": _BOX,
            "PYSWARM_MEMORY": "1024",
            "PYSWARM_MANAGERS": "1",
            "PYSWARM_NATIVE": NATIVE,
            "PYSWARM_NETWORK": ADDRESSES["m1"].rpartition(".")[0],
            "PYSWARM_SERVICE_IMAGE": "web",
        }
        self._libvirt.run("vagrant", *arguments, environment=os.environ | settings)

    def on(self, name: str, script: str) -> str:
        """Run a script as root on a machine, and return its output."""
        ssh = ["ssh", "-n", f"root@{name}", f"set -e; {script}"]
        return subprocess.check_output(ssh, env=self.laptop.environment, text=True).strip()

    def cut_power(self, name: str) -> None:
        self._libvirt.run("virsh", "destroy", name)

    def captured(self) -> closing[Capture]:
        """Record the frames between the machines."""
        self._libvirt.run("ip", "link", "set", BRIDGE, "promisc", "on")
        return closing(call_in(self._libvirt.network_namespace, partial(Capture, BRIDGE), "libvirt"))

    def create_box(self) -> None:
        root = self._folder / "root"
        self._install_system(root)
        _save_images(self.project / "vagrant/images", self._folder / "podman")
        shutil.copytree(self.project / "vagrant/images", root / "pyswarm/vagrant/images")  # saves their upload
        for name in ("vmlinuz", "initrd.img"):
            shutil.copy(root / name, self._folder)
        disk = self._folder / "disk"
        _run("mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", "-d", root, disk, f"{_GIGABYTES}G")
        shutil.rmtree(root)

        box = self._folder / f"home/boxes/{_BOX}/0/libvirt"
        box.mkdir(parents=True)
        _run("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", disk, box / "box.img")
        metadata = {"provider": "libvirt", "format": "qcow2", "virtual_size": _GIGABYTES}
        (box / "metadata.json").write_text(json.dumps(metadata))
        settings = _USER_VAGRANTFILE.format(names=" ".join(ADDRESSES), folder=self._folder, native=NATIVE)
        (self._folder / "home/Vagrantfile").write_text(settings)

    def _install_system(self, root: Path) -> None:
        root.mkdir()
        _run("tar", "-C", root, "-xf", debian_system(_PACKAGES, RECIPE / "setup"))
        for name, text in (_FILES | {"root/.ssh/authorized_keys": self.laptop.public_key}).items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text)
        host_key = new_key(root / "etc/ssh/ssh_host_ed25519_key")
        for name, address in ADDRESSES.items():
            self.laptop.trust(name, address, host_key)
            self.laptop.trust(address, address, host_key)
        (self.project / "dist").mkdir()
        shutil.copy(build_package(), self.project / "dist")
        shutil.copytree(self.project, root / "pyswarm")
        isolated = ("unshare", "--mount", "--net", "--pid", "--fork", f"--root={root}")
        _run(*isolated, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", _SET_UP)


def _save_images(folder: Path, store: Path) -> None:
    """Write an archive with the images `web`, `busybox` and `postgres:17`."""
    podman = podman_command(store)
    busybox = store / "busybox.tar"
    busybox.write_bytes(built_from_busybox())
    postgres = store / "postgres.tar"
    _copy_used_files(*build_images("postgres"), postgres)
    sources = {
        full_name("web"): [f"--change={SERVE}", busybox],
        full_name("busybox"): [busybox],
        full_name("postgres:17"): [*import_flags("postgres"), postgres],
    }
    for name, source in sources.items():
        _run(*podman, "import", "--quiet", *source, name)
    folder.mkdir()
    _run(*podman, "save", "--quiet", "--multi-image-archive", f"--output={folder}/all.tar", *sources)


def _copy_used_files(source: Path, target: Path) -> None:
    with tarfile.open(source) as old, tarfile.open(target, "w") as new:
        for item in old:
            if not _UNUSED.search(item.name):
                new.addfile(item, old.extractfile(item) if item.isfile() else None)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True)


@contextmanager
def virtual_machines() -> Iterator[VirtualMachines]:
    """Prepare everything for `vagrant up`."""
    with TemporaryDirectory(prefix="vms", dir="/var/tmp") as folder, run_libvirt(Path(folder)) as libvirt:
        machines = VirtualMachines(Path(folder), libvirt)
        machines.create_box()
        yield machines
