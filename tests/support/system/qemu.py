"""Runs a command on Debian's kernel in QEMU, for features that this machine's kernel may lack.

The guest sees this machine's files read-only, with its changes in memory, and has no network. QEMU emulates the
processors, so programs are about 20 times slower.
"""

import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support.system.apt import CACHE, install, locked

_WALL_TIME = 5400
"""Seconds. Beside other tests, QEMU may get only a third of a core."""
emulated = pytest.mark.timeout(_WALL_TIME + 300)
_QEMU = "qemu-system-x86_64"
_FOLDER = CACHE / "kernel"
_BOOT_MODULES = ("virtio_pci", "9pnet_virtio", "9p", "overlay")
_END = "the command has ended with status"
_PYTEST = (
    "PYTHONDONTWRITEBYTECODE= PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "
    '"$0" -m pytest -c /dev/null --rootdir=. --noconftest -p no:cacheprovider --color=no --durations=20 -x -s -v "$1"'
)
"""The project's plugins and settings would take most of the time."""
_INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
for module in {modules}; do insmod /modules/$module; done
mkdir -p /machine /changes /root
mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 machine /machine
mount -t tmpfs tmpfs /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/machine,upperdir=/changes/upper,workdir=/changes/work overlay /root
mount -t proc proc /root/proc
mount -t sysfs sysfs /root/sys
mount -t cgroup2 cgroup2 /root/sys/fs/cgroup
mount -t devtmpfs dev /root/dev
mount -t tmpfs tmpfs /root/run
mkdir -p /root/lib/modules
mount --bind /root{kernel}/lib/modules /root/lib/modules
cp /command /bin/busybox /root/run/
{start}
"""
_START = "exec switch_root /root /bin/sh /run/command"
_START_SYSTEMD = """for units in etc/systemd/system usr/lib/systemd/system/sysinit.target.wants; do
    mount -t tmpfs tmpfs /root/$units
done
rm -f /root/.dockerenv /root/etc/fstab
cat > /root/etc/systemd/system/command.service <<END
[Service]
ExecStart=/bin/sh /run/command
StandardOutput=tty
END
exec switch_root /root /lib/systemd/systemd --unit=command.service --show-status=no"""
"""None of this machine's services start. One of them would take minutes to empty /tmp."""
_COMMAND = """export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
export PYSWARM_TEST_LAB=254  # the guest sees the folders of the labs that other tests use meanwhile
ip link set lo up
echo 1 > /proc/sys/net/ipv4/ip_forward  # the namespace of Swarm's routing mesh inherits this
(cd {folder} && {command})
echo "{end} $?"
/run/busybox poweroff -f
"""


def run_tests_in_qemu(tests: Path, modules: Sequence[str], timeout: float, slow_clock: bool = False) -> str:
    """Load the kernel's `modules`, run the file `tests` with pytest, and return the output. See `run_in_qemu`."""
    # Compile all modules here, because the guest is slow and cannot store the results.
    subprocess.run(["sh", "-c", f"{_PYTEST} --collect-only", sys.executable, tests], check=True, capture_output=True)
    script = f"modprobe -a {' '.join(modules)} && {_PYTEST}"
    return run_in_qemu(["sh", "-c", script, sys.executable, str(tests)], timeout, slow_clock=slow_clock)


def run_in_qemu(
    command: Sequence[str], timeout: float, memory: int = 2048, slow_clock: bool = False, systemd: bool = False
) -> str:
    """Run `command` as root in the current folder, and print and return the console's output. `memory` is in MiB.

    With `slow_clock`, the busy guest's clock advances 1 ns per instruction, so emulation causes no timeouts.
    With `systemd`, the command runs in a service, and AppArmor is on.
    Raises AssertionError if the command fails, or takes more than `timeout` seconds of CPU time.
    """
    install(_QEMU, "qemu-system-x86")
    install("cpio", "cpio")
    install("depmod", "kmod")
    kernel, output = _unpacked_kernel(), ""
    with tempfile.TemporaryDirectory() as work:
        ram_disk = _ram_disk(Path(work), kernel, command, _START_SYSTEMD if systemd else _START)
        arguments = [
            *(_QEMU, "-accel", "tcg", "-m", str(memory), "-no-reboot"),
            *(("-icount", "shift=0") if slow_clock else ()),
            *("-nodefaults", "-display", "none", "-serial", "stdio"),
            *("-kernel", str(kernel), "-initrd", str(ram_disk)),
            *("-append", f"console=ttyS0 quiet loglevel=1 panic=-1 mitigations=off apparmor={systemd:d}"),
            *("-virtfs", "local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap"),
        ]
        limited = ["timeout", str(_WALL_TIME), "prlimit", f"--cpu={timeout:.0f}", *arguments]
        with subprocess.Popen(limited, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as qemu:
            assert qemu.stdout is not None
            for data in qemu.stdout:
                line = data.decode(errors="replace").replace("\r", "")
                print(line, end="", flush=True)
                output += line
    assert f"{_END} 0\n" in output, f"the command has failed, or has not ended within {timeout:g} s of CPU time"
    return output


@locked("kernel")
def _unpacked_kernel() -> Path:
    """Return the image of Debian's kernel. It is only unpacked, so this machine's boot files stay as they are."""
    if not _FOLDER.exists():
        with tempfile.TemporaryDirectory(dir=_FOLDER.parent) as work:
            depends = subprocess.check_output(["apt-cache", "depends", "linux-image-amd64"], text=True)
            (package,) = re.findall(r"Depends: (linux-image-\S+)", depends)
            subprocess.run(["apt-get", "-qq", "download", package, "busybox-static"], cwd=work, check=True)
            for archive in Path(work).glob("*.deb"):
                subprocess.run(["dpkg-deb", "-x", archive, f"{work}/kernel"], check=True)
            if not Path(work, "kernel/lib").exists():  # newer packages have all files in /usr
                Path(work, "kernel/lib").symlink_to("usr/lib")
            subprocess.run(["depmod", "-b", f"{work}/kernel", package.removeprefix("linux-image-")], check=True)
            Path(work, "kernel").rename(_FOLDER)
    return next(_FOLDER.glob("boot/vmlinuz-*"))


def _ram_disk(work: Path, kernel: Path, command: Sequence[str], start: str) -> Path:
    files = work / "files"
    for name in ("bin", "modules"):
        (files / name).mkdir(parents=True)
    shutil.copy(next(_FOLDER.glob("bin/busybox"), _FOLDER / "usr/bin/busybox"), files / "bin")
    version = kernel.name.removeprefix("vmlinuz-")
    listing = ["modprobe", "-d", str(_FOLDER), "-S", version, "--show-depends", "-a", *_BOOT_MODULES]
    modules = dict.fromkeys(map(Path, re.findall(r"^insmod (\S+)", subprocess.check_output(listing, text=True), re.M)))
    for module in modules:
        shutil.copy(module, files / "modules")
    loaded = " ".join(module.name for module in modules)
    (files / "init").write_text(_INIT.format(modules=loaded, kernel=_FOLDER, start=start))
    (files / "init").chmod(0o755)
    folder = shlex.quote(str(Path.cwd()))
    (files / "command").write_text(_COMMAND.format(folder=folder, command=shlex.join(command), end=_END))
    names = "\n".join(str(path.relative_to(files)) for path in files.rglob("*"))
    archive = ["cpio", "--quiet", "-o", "-H", "newc", "-O", str(work / "initrd")]
    subprocess.run(archive, input=names, text=True, cwd=files, check=True)
    return work / "initrd"
