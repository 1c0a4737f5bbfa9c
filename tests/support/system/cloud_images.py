"""Gives a Debian machine the settings of the providers' stock images. Each docstring names its source."""

import fcntl
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.support.lab.cluster import CONFIG
from tests.support.system.debian_machine import DebianMachine
from tests.support.system.new_machines import Machines
from tests.support.system.ssh import PASSWORD

GATEWAY = str(CONFIG.subnet[2])
GOOGLE_FILE = "/etc/sysctl.d/60-gce-network-security.conf"
_ANCHOR_ADDRESS = "10.10.0.5/16"
_GOOGLE_SETTINGS = (
    "net.ipv4.ip_forward=0",
    "net.ipv4.conf.all.rp_filter=1",
    "net.ipv4.conf.default.rp_filter=1",
    "net.ipv4.conf.all.accept_redirects=0",
    "net.ipv4.conf.all.send_redirects=0",
)
_ORACLE_RULES = (
    "INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT",
    "INPUT -p icmp -j ACCEPT",
    "INPUT -i lo -j ACCEPT",
    "INPUT -p tcp -m state --state NEW --dport 22 -j ACCEPT",
    "INPUT -j REJECT --reject-with icmp-host-prohibited",
    "FORWARD -j REJECT --reject-with icmp-host-prohibited",
)
_APT_LOCKS = ("var/lib/apt/lists/lock", "var/lib/dpkg/lock-frontend")


def add_google_settings(machine: DebianMachine) -> None:
    """Turn forwarding off, and make the reverse path filter strict, as github.com/GoogleCloudPlatform/guest-configs."""
    machine.path(GOOGLE_FILE).write_text("\n".join(_GOOGLE_SETTINGS))
    machine.run("sysctl", "--load", GOOGLE_FILE)


def add_oracle_firewall(machine: DebianMachine) -> None:
    """Reject all but SSH, as /etc/iptables/rules.v4 in Oracle's Ubuntu images."""
    for rule in _ORACLE_RULES:
        machine.run("iptables", "--append", *rule.split())


def refuse_root_login(machine: DebianMachine) -> None:
    """Send root to the user with sudo, as cloud-init's `disable_root` does on AWS and Oracle, but without its delay."""
    keys = machine.disk / "root/.ssh/authorized_keys"
    keys.write_text(f'command="echo Please login as the user vagrant.; exit 142" {keys.read_text()}')


def add_anchor_address(machine: DebianMachine) -> None:
    """Give eth0 a second, private address, as DigitalOcean does for its reserved addresses."""
    machine.run("ip", "address", "add", _ANCHOR_ADDRESS, "dev", "eth0")


@contextmanager
def locked_apt(machine: DebianMachine) -> Iterator[None]:
    """Hold apt's locks during the block, as cloud-init and unattended-upgrades do after the first boot."""
    with ExitStack() as stack:
        for path in _APT_LOCKS:
            fcntl.lockf(stack.enter_context((machine.disk / path).open("w")), fcntl.LOCK_EX)
        yield


@contextmanager
def gateway(machines: Machines) -> Iterator[None]:
    """Run the router that `route_through_gateway` needs. It reaches only the machines' network."""
    namespace = machines.switch.attach("gateway", GATEWAY)
    settings = ("net.ipv4.ip_forward=1", "net.ipv4.conf.all.send_redirects=0", "net.ipv4.conf.eth0.send_redirects=0")
    try:
        subprocess.run(["ip", "netns", "exec", namespace, "sysctl", "--quiet", "--write", *settings], check=True)
        yield
    finally:
        machines.switch.detach("gateway")


def route_through_gateway(machine: DebianMachine, address: str) -> None:
    """Give eth0 a /32 address and an MTU of 1450, as in Hetzner's networks. Google's have 1460.

    See docs.hetzner.com/networking/networks/technical-concepts/architecture.
    """
    for command in (
        "-4 address flush dev eth0",
        "link set eth0 mtu 1450",
        f"address add {address}/32 dev eth0",
        f"route add {GATEWAY} dev eth0",
        f"route add default via {GATEWAY}",
    ):
        machine.run("ip", *command.split())


def require_password_in_german(machine: DebianMachine) -> None:
    """Let sudo ask `vagrant` for PASSWORD, and refuse in German."""
    (machine.disk / "etc/sudoers.d/vagrant").write_text("vagrant ALL=(ALL) ALL\n")
    machine.run("chpasswd", input=f"vagrant:{PASSWORD}".encode())
    with tempfile.TemporaryDirectory() as folder:  # the machines' image has no translations
        subprocess.run(["sh", "-c", "apt-get -qq download sudo && dpkg-deb -x sudo_*.deb ."], cwd=folder, check=True)
        shutil.copytree(f"{folder}/usr/share/locale/de", machine.disk / "usr/share/locale/de", dirs_exist_ok=True)
    # The C library translates nothing in a locale that is named C.
    machine.run("cp", "-r", "/usr/lib/locale/C.utf8", "/usr/lib/locale/de_DE.utf8")
    (machine.disk / "etc/default/locale").write_text("LANG=de_DE.utf8\n")
    refused = machine.run("runuser", "-u", "vagrant", "--", "env", "LANG=de_DE.utf8", "sudo", "-n", "true", check=False)
    assert "Passwort" in refused.stderr
