"""A libvirt daemon in its own namespaces. Its machines reach only the lab's network, and end with it."""

import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil

from pyswarm.tools.dev.network import Switch
from tests.support.lab.cluster import CONFIG
from tests.support.system.apt import install_packages
from tests.support.waiting import wait_for

_PACKAGES = ("libvirt-clients", "libvirt-daemon", "qemu-system-x86", "qemu-utils", "vagrant-libvirt")
BRIDGE = "lab"
_ADDRESS = str(CONFIG.subnet[2])
_START = """
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/changes /run/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/changes,workdir=/run/work overlay /etc
for folder in /etc/libvirt /var/lib/libvirt /var/cache/libvirt /var/log/libvirt; do
    mkdir -p $folder .$folder
    mount --bind .$folder $folder
done
id libvirt-qemu || useradd --system --user-group --no-log-init libvirt-qemu
cat >/etc/libvirt/qemu.conf <<END
user = "root"
group = "root"
dynamic_ownership = 0
security_driver = "none"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
END
printf 'auth_unix_%s = "none"\\n' ro rw >/etc/libvirt/libvirtd.conf
exec tini-static libvirtd
"""
_NETWORK = f"""
<network>
  <name>{BRIDGE}</name>
  <forward mode="open"/>
  <bridge name="{BRIDGE}" stp="off"/>
  <ip address="{_ADDRESS}" netmask="{CONFIG.subnet.netmask}">
    <dhcp><range start="{CONFIG.subnet[200]}" end="{CONFIG.subnet[250]}"/></dhcp>
  </ip>
</network>
"""


class Libvirt:
    def __init__(self, pid: int) -> None:
        self.network_namespace = Path(f"/proc/{pid}/ns/net")
        self._enter = ("nsenter", f"--target={pid}", "--mount", "--net", "--pid")

    def run(self, *command: str | Path, environment: Mapping[str, str] | None = None) -> None:
        """Run a command in the daemon's namespaces."""
        subprocess.run([*self._enter, *command], env=environment, stdin=subprocess.DEVNULL, check=True)


@contextmanager
def run_libvirt(folder: Path) -> Iterator[Libvirt]:
    """Keep the disks and logs in `folder`. A machine with an address in the lab's subnet is on the lab's switch."""
    install_packages(*_PACKAGES)
    with ExitStack() as stack:
        switch = Switch(CONFIG.name, CONFIG.subnet)
        switch.up()
        stack.callback(switch.down)
        namespace = switch.attach("libvirt", _ADDRESS)
        stack.callback(switch.detach, "libvirt")
        isolated = ("nsenter", f"--net=/run/netns/{namespace}", "unshare", "--pid", "--mount-proc", "--kill-child")
        outer = stack.enter_context(psutil.Popen([*isolated, "sh", "-ec", _START], cwd=folder))
        stack.callback(outer.kill)
        (first,) = wait_for("the namespaces exist", outer.children)
        wait_for("the daemon starts", lambda: first.name() == "tini-static")
        wait_for("it listens", Path(f"/proc/{first.pid}/root/run/libvirt/libvirt-sock").exists)

        libvirt = Libvirt(first.pid)
        (folder / "network.xml").write_text(_NETWORK)
        libvirt.run("ip", "address", "flush", "eth0")
        libvirt.run("virsh", "net-create", folder / "network.xml")
        libvirt.run("ip", "link", "set", "eth0", "master", BRIDGE)
        yield libvirt
