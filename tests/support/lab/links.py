"""Gives the lab's hosts the links of servers in several places: delay, loss, a rate and NAT. This needs no netem."""

import math
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from pyswarm.tools.dev import Host
from pyswarm.tools.dev.shell import run
from tests.support.lab.cluster import CONFIG
from tests.support.processes import slow_line

THIS_MACHINE = "uplink"
"""Stands for a host's name in `far_away`, to put the test's own clients far away."""
HOME_ADDRESS = "192.168.77.2"
"""The address of each host behind a NAT."""
_SWITCH = f"{CONFIG.name}-switch"
_MAIN_BRIDGE = "br0"
_NAT = """
ip netns add nat
ip link set eth0 netns nat
ip link add eth0 up type veth peer name inner netns nat
ip address add 192.168.77.2/24 dev eth0
ip route add default via 192.168.77.1
ip -n nat address add 192.168.77.1/24 dev inner
ip -n nat address add {address}/24 dev eth0
ip -n nat address add {public}/24 dev eth0
ip -n nat link set inner up
ip -n nat link set eth0 up
ip netns exec nat nft 'table ip nat {{ chain out {{ type nat hook postrouting priority 100; masquerade random; }}; }}'
ip netns exec nat nft 'table ip nat {{ chain in {{ type nat hook prerouting priority -100; {forward}; }}; }}'
ip netns exec nat sysctl -qw net.ipv4.ip_forward=1 net.netfilter.nf_conntrack_udp_timeout_stream=30
"""


def public_address(host: Host) -> str:
    """Return the address that `make_public` gives the host. Only the lab's hosts reach it."""
    return f"198.51.100.{host.address.rpartition('.')[2]}"


def make_public(host: Host) -> None:
    """Give the host a second address outside the private ranges, until its next boot."""
    host.run("ip", "address", "add", f"{public_address(host)}/24", "dev", "eth0")


def put_behind_nat(host: Host) -> None:
    """Give the host a private address until its next boot. A router takes its former and its public address.

    The router lets in only responses, and SSH at the former address, which stands for the user's way in from the same
    LAN. It forgets an idle UDP connection after 30 s.
    """
    ssh = f"ip daddr {host.address} tcp dport 22 dnat to {HOME_ADDRESS}"
    host.run("sh", "-ec", _NAT.format(address=host.address, public=public_address(host), forward=ssh))


@contextmanager
def far_away(
    name: str, milliseconds: float, loss: float = 0.0, rate: float = math.inf, queue: float = 0.2
) -> Iterator[None]:
    """Add to the host's round trip to all others, and lose the share `loss` of its packets in each direction.

    `rate` limits the bytes per second, and packets wait for it for up to `queue` seconds.
    The delays of two far hosts add up. A boot of the host ends the effect.
    """
    bridge, near_end, far_end = f"{name}-far", f"{name}-tap0", f"{name}-tap1"
    arguments = (near_end, far_end, str(milliseconds / 2000), str(loss), str(rate), str(queue))
    # With the usual priority, a busy machine would add its own delays.
    command = ["ip", "netns", "exec", _SWITCH, "nice", "-n-15", sys.executable, slow_line.__file__, *arguments]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as line, ExitStack() as undo:
        assert line.stdout.readline() == b"ready\n"
        _link("add", bridge, "up", "type", "bridge")
        undo.callback(_link, "del", bridge)
        _link("set", near_end, "master", _MAIN_BRIDGE, "up")
        _link("set", far_end, "master", bridge, "up")
        _link("set", name, "master", bridge)
        undo.callback(_link, "set", name, "master", _MAIN_BRIDGE)
        yield


def _link(*arguments: str) -> None:
    run("ip", "-n", _SWITCH, "link", *arguments)
