"""The simulated hosts' network: a bridge in its own namespace, with veth cables to the hosts and this machine."""

from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Literal

from pyswarm.tools.dev.shell import run

_BRIDGE = "br0"

Direction = Literal["both", "in", "out"]


class Switch:
    """The Ethernet switch. `name` is the prefix of the namespaces. This machine gets the first address of `subnet`."""

    def __init__(self, name: str, subnet: IPv4Network) -> None:
        self._name = name
        self._subnet = subnet
        self._namespace = f"{name}-switch"
        self._uplink = f"{name[:10]}-up"

    def namespace_of(self, host: str) -> str:
        return f"{self._name}-{host}"

    def up(self) -> None:
        """Create the switch if it does not exist, and connect this machine to it."""
        if self._exists(self._namespace):
            return
        run("ip", "netns", "add", self._namespace)
        self._switch("link", "set", "lo", "up")
        self._switch("link", "add", _BRIDGE, "type", "bridge", "stp_state", "0", "forward_delay", "0")
        self._switch("link", "set", _BRIDGE, "up")
        self._turn_off_filters()
        run("ip", "link", "add", self._uplink, "type", "veth", "peer", "name", "uplink", "netns", self._namespace)
        self._switch("link", "set", "uplink", "master", _BRIDGE, "up")
        run("ip", "addr", "add", f"{self._subnet[1]}/{self._subnet.prefixlen}", "dev", self._uplink)
        run("ip", "link", "set", self._uplink, "up")

    def attach(self, host: str, address: str, label: str = "eth0") -> str:
        """Create a network namespace for `host` with `address` on eth0, and return the namespace's name.

        `label` is the label of the address. An older namespace of the host is replaced.
        """
        namespace = self.namespace_of(host)
        self.detach(host)
        run("ip", "netns", "add", namespace)
        self._switch("link", "add", host, "type", "veth", "peer", "name", "eth0", "netns", namespace)
        self._switch("link", "set", host, "master", _BRIDGE, "up")
        # The host keeps its MAC address after a power cut, so the other hosts' ARP entries stay valid.
        mac = ":".join(f"{byte:02x}" for byte in (0x02, 0x70, *IPv4Address(address).packed))
        for command in (
            ("link", "set", "lo", "up"),
            ("link", "set", "eth0", "address", mac),
            ("addr", "add", f"{address}/{self._subnet.prefixlen}", "dev", "eth0", "label", label),
            ("link", "set", "eth0", "up"),
        ):
            run("ip", "-n", namespace, *command)
        return namespace

    def detach(self, host: str) -> None:
        self._switch("link", "del", host, check=False)
        if self._exists(self.namespace_of(host)):
            run("ip", "netns", "del", self.namespace_of(host))

    def connects(self, host: str) -> bool:
        """Return whether the switch has a link to the host."""
        return f" {host}@" in run("ip", "-n", self._namespace, "link", "show", "type", "veth", check=False)

    def cut(self, host: str, direction: Direction = "both") -> None:
        """Drop the host's traffic in `direction` without closing any connection, as an unplugged cable does."""
        match direction:
            case "both":
                self._switch("link", "set", host, "down")
            case "in":
                run("tc", "-n", self._namespace, "qdisc", "replace", "dev", host, "root", "blackhole")
            case "out":
                run("tc", "-n", self.namespace_of(host), "qdisc", "replace", "dev", "eth0", "root", "blackhole")

    def reconnect(self, host: str) -> None:
        self._switch("link", "set", host, "up")
        run("tc", "-n", self._namespace, "qdisc", "del", "dev", host, "root", check=False)
        run("tc", "-n", self.namespace_of(host), "qdisc", "del", "dev", "eth0", "root", check=False)

    def down(self) -> None:
        if self._exists(self._namespace):
            run("ip", "netns", "del", self._namespace)
        run("ip", "link", "del", self._uplink, check=False)

    def _turn_off_filters(self) -> None:
        """Let the switch forward packets without the kernel's packet filter, which takes much CPU time."""
        for setting in ("iptables", "ip6tables", "arptables"):
            # The settings are missing if the module br_netfilter is not loaded.
            name = f"net.bridge.bridge-nf-call-{setting}=0"
            run("ip", "netns", "exec", self._namespace, "sysctl", "-qw", name, check=False)

    def _exists(self, namespace: str) -> bool:
        return Path("/run/netns", namespace).exists()

    def _switch(self, *command: str, check: bool = True) -> None:
        run("ip", "-n", self._namespace, *command, check=check)
