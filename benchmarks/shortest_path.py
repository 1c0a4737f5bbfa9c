"""The shortest path through two hosts: a VXLAN without bridges, routing or connection tracking.

This path serves only one client and one server. It shows the upper limit for published ports.
"""

import json
import subprocess
from pathlib import Path

from benchmarks.flows import PORT, inside
from pyswarm.tools.dev import Host

SHORTEST_PORT = 8081
_TUNNEL = """
ip link add short-vxlan type vxlan id 78 dstport 4791 local {own} remote {other} nolearning
ip link set short-vxlan up
nft add table ip shortest
for hook in prerouting output; do
    nft add chain ip shortest $hook "{{ type filter hook $hook priority -400; udp dport 4791 notrack; }}"
done
nft add table netdev shortest
ingress() {{ nft add chain netdev shortest from_$1 "{{ type filter hook ingress device $1 priority 0; $2; }}"; }}
"""
"""Begins the scripts of both hosts."""
_ENTRY = """
ingress eth0 "tcp dport {port} tcp dport set {target} ip daddr set 10.79.0.2 \
    ether daddr set 02:00:00:00:00:02 fwd to short-vxlan"
ingress short-vxlan "tcp sport {target} tcp sport set {port} ip saddr set {own} \
    ether saddr set $(cat /sys/class/net/eth0/address) ether daddr set {client} fwd to eth0"
"""
_EXIT = """
ip netns add shortest
ip link add short-port type veth peer name eth0 netns shortest
ip link set short-port up
ip -n shortest link set eth0 address 02:00:00:00:00:02 mtu 1450 up
ip -n shortest address add 10.79.0.2/24 dev eth0
ip -n shortest route add default via 10.79.0.1
ip -n shortest neigh add 10.79.0.1 lladdr 02:00:00:00:00:01 dev eth0
ingress short-vxlan "fwd to short-port"
ingress short-port "fwd to short-vxlan"
"""


def connect_shortest_path(client: Path, entry: Host, exit_: Host) -> None:
    """Forward connections that the network namespace `client` makes to SHORTEST_PORT of the host `entry`.

    They arrive at PORT in the new network namespace `shortest` on the host `exit_`.
    """
    (link,) = json.loads(subprocess.check_output([*inside(client), "ip", "-json", "link", "show", "eth0"]))
    values = {"port": SHORTEST_PORT, "target": PORT, "client": link["address"]}
    for host, other, script in ((entry, exit_, _ENTRY), (exit_, entry, _EXIT)):
        host.run("sh", "-ec", (_TUNNEL + script).format(own=host.address, other=other.address, **values))
