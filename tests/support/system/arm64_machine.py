"""An arm64 machine in QEMU on the lab's switch: Debian 12 with its own kernel, systemd and sshd, but without pyswarm.

QEMU emulates one processor, so programs are 20 to 50 times slower. The disk therefore has all packages that a node
needs already, and AppArmor is off.
"""

import hashlib
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from pyswarm.tools.dev.network import Switch
from tests.support.lab.cluster import CONFIG, accepts
from tests.support.system.apt import CACHE, install, locked
from tests.support.system.debian_13 import debian_source
from tests.support.system.ssh import Laptop, new_key
from tests.support.waiting import wait_for

NAME = "arm"
ADDRESS = str(CONFIG.subnet[200])
SLOW = 1200
"""Seconds to wait for anything on the machine."""
SLOW_DAEMON = "pyswarm daemon --timeout-factor 20"
"""The command for the machine's daemon, and for those of its peers."""
_QEMU = "qemu-system-aarch64"
_PROCESSOR = "neoverse-n1"
"""The core of Ampere Altra and Graviton2."""
_SETUP = Path(__file__).with_name("arm64_setup")
_PACKAGES = (
    *("?essential", "usr-is-merged", "mawk", "apt", "passwd", "procps", "dbus", "systemd-sysv", "openssh-server"),
    *("linux-image-cloud-arm64", "tiny-initramfs", "busybox-static", "kmod", "iproute2", "iptables", "libnftables1"),
    *("ca-certificates", "haproxy", "restic", "rsync", "wireguard-go", "docker.io"),
    *("conmon", "crun", "runc", "podman", "skopeo", "tini"),
)
_MERGE_USR = 'for name in bin sbin lib; do mkdir -p "$1/usr/$name" && ln -s "usr/$name" "$1/$name"; done'
_BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4")
_INIT = """#!/busybox sh
/busybox mkdir -p /bin /dev /root
/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module; done
mount -t ext4 /dev/vda /root
cp -R /files/* /root/
ip address add {address} dev eth0
ip link set eth0 up
exec switch_root /root /sbin/init
"""
_FILES = {
    "etc/hostname": NAME,
    "etc/systemd/system.conf.d/slow.conf": f"[Manager]\nDefaultTimeoutStartSec={SLOW}\n",
    "etc/systemd/system/pyswarm.service.d/emulated.conf": (
        f"[Service]\nExecStart=\nExecStart=/usr/bin/{SLOW_DAEMON} --socket-group pyswarm\nWatchdogSec={SLOW}\n"
    ),
}
_KERNEL_FLAGS = (
    *("console=ttyAMA0", "quiet", "panic=-1"),
    *("apparmor=0", "mitigations=off", "init_on_alloc=0", "norandmaps", "cryptomgr.notests"),  # faster
)
_ENGINE_UNITS = ("docker.service", "docker.socket", "containerd.service")


def arm64_busybox() -> Path:
    return _system() / "boot/busybox"


@contextmanager
def arm64_machine(laptop: Laptop, has_engine: bool) -> Iterator[None]:
    """Boot the machine with a new disk. The laptop may log in as root. The switch must exist."""
    install(_QEMU, "qemu-system-arm")
    system, switch = _system(), Switch(CONFIG.name, CONFIG.subnet).namespace_of("switch")
    subprocess.run(["ip", "-n", switch, "tuntap", "add", NAME, "mode", "tap"], check=True)
    subprocess.run(["ip", "-n", switch, "link", "set", NAME, "master", "br0", "up"], check=True)
    masks = () if has_engine else (f"systemd.mask={unit}" for unit in _ENGINE_UNITS)
    ssh = ("ssh", "-n", f"root@{NAME}")
    with TemporaryDirectory() as work:
        command = [
            *("ip", "netns", "exec", switch, "nice", "-n", "10"),
            *(_QEMU, "-machine", "virt", "-accel", "tcg", "-cpu", _PROCESSOR, "-m", "2048", "-no-reboot"),
            *("-nodefaults", "-display", "none", "-serial", "stdio"),
            *("-kernel", system / "vmlinuz", "-initrd", _ram_disk(Path(work), system, laptop)),
            *("-append", " ".join([*_KERNEL_FLAGS, *masks])),
            *("-drive", f"file={system}/disk,format=raw,if=virtio,snapshot=on"),
            *("-netdev", f"tap,id=lab,ifname={NAME},script=no,downscript=no"),
            *("-device", "virtio-net-pci,netdev=lab,romfile="),
        ]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL) as qemu:
            try:
                wait_for("the machine has booted", lambda: qemu.poll() is not None or accepts(ADDRESS, 22), SLOW)
                subprocess.run([*ssh, "systemctl start multi-user.target"], env=laptop.environment, check=True)
                yield
            finally:
                with suppress(subprocess.TimeoutExpired):
                    subprocess.run([*ssh, "journalctl --unit pyswarm --lines 100"], env=laptop.environment, timeout=60)
                qemu.kill()


def _ram_disk(work: Path, system: Path, laptop: Laptop) -> Path:
    """Return a RAM disk that also brings the files that are not on the cached disk."""
    install("cpio", "cpio")
    root = shutil.copytree(system / "boot", work / "root")
    for name, text in (_FILES | {"root/.ssh/authorized_keys": laptop.public_key}).items():
        file = root / "files" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    (root / "files/etc/ssh").mkdir()
    laptop.trust(NAME, ADDRESS, new_key(root / "files/etc/ssh/ssh_host_ed25519_key"))
    (root / "init").write_text(_INIT.format(address=f"{ADDRESS}/{CONFIG.subnet.prefixlen}"))
    (root / "init").chmod(0o755)
    subprocess.run("find . | cpio --quiet -o -H newc -O ../initrd", shell=True, cwd=root, check=True)
    return work / "initrd"


@locked("arm64")
def _system() -> Path:
    """Return a folder with the kernel, the disk, and the programs for the boot. Build it, unless an earlier run did."""
    digest = hashlib.sha256(" ".join(_PACKAGES + _BOOT_MODULES).encode() + _SETUP.read_bytes()).hexdigest()
    folder = CACHE / f"arm64.{digest[:16]}"
    if folder.exists():
        return folder
    install("depmod", "kmod")
    with TemporaryDirectory(dir=CACHE) as work:
        root, new = Path(work, "root"), Path(work, "new")
        flags = ("--architectures=arm64", "--variant=extract", *(f"--include={name}" for name in _PACKAGES))
        hooks = (f"--setup-hook={_MERGE_USR}", f"--extract-hook={_SETUP}")
        mmdebstrap = ["mmdebstrap", *flags, *hooks, "bookworm", root, "-"]
        subprocess.run(mmdebstrap, input=debian_source("bookworm"), text=True, check=True)
        _copy_boot_files(root, new)
        subprocess.run(
            ["mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", "-d", root, new / "disk", "20G"], check=True
        )
        new.rename(folder)
    return folder


def _copy_boot_files(root: Path, folder: Path) -> None:
    (folder / "boot/modules").mkdir(parents=True)
    (kernel,) = root.glob("boot/vmlinuz-*")
    shutil.copy(kernel, folder / "vmlinuz")
    shutil.copy(root / "bin/busybox", folder / "boot")
    version = kernel.name.removeprefix("vmlinuz-")
    listing = subprocess.check_output(["modprobe", "-d", root, "-S", version, "-Da", *_BOOT_MODULES], text=True)
    for number, module in enumerate(dict.fromkeys(re.findall(r"^insmod (\S+)", listing, re.MULTILINE))):
        shutil.copy(module, folder / f"boot/modules/{number:02}.ko")  # in the order of their dependencies
