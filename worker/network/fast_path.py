"""Plans the fast path for TCP packets between the containers of two nodes. These packets skip the host's packet filter
and connection tracking, which take much CPU time.

Only the server's node has the fast path. The client's node needs the packet filter, which translates between a virtual
IP and the server's address. The port numbers show which packets belong to a server: clients almost always use ports
from 32768 on, and most servers use lower ports. All other connections take the normal path.
"""

from collections.abc import Mapping

from core.linux.filter_tables import Table
from core.model.network import DEVICE_PREFIX
from worker.network.plan import bridge_name, sending_device_name
from worker.network.state import Networks

FAST_PATH = "netdev pyswarm"

CLIENT_PORTS = 32768
"""The first port that clients use. From this port on, the highest bit of the number is set."""
_REQUEST = "meta l4proto tcp @th,0,32 & 0x80008000 == 0x80000000"
"""Matches packets from a client's port to a lower port. The 32 bits are the sender's and the receiver's port."""
_ANSWER = "meta l4proto tcp @th,0,32 & 0x80008000 == 0x8000"


def fast_path_table(networks: Networks, node_id: str, ports: Mapping[str, str], indexes: Mapping[str, int]) -> Table:
    """Return the table for the links that exist.

    `ports` maps the links on bridges to the names of their bridges. `indexes` maps all links to their interface
    indexes. If a link is removed, the kernel removes its chain.
    """
    hooks, chains = {}, {}
    far: dict[str, str] = {}
    for network in networks.values():
        bridge, device = bridge_name(network.id), sending_device_name(network)
        if network.settings.ingress or not {bridge, device} <= indexes.keys():
            continue
        peers = [peer for peer in network.peers.values() if peer.node_id != node_id]
        far |= {address: "" for peer in peers for address in peer.addresses if ":" not in address}
        for port in [port for port, master in ports.items() if master == bridge and port in indexes]:
            chain = f"from_{port}"
            hooks[chain] = f'type filter hook ingress device "{port}" priority 0;'
            if port.startswith(DEVICE_PREFIX):
                chains[chain] = (f"meta protocol ip {_REQUEST} fwd to {indexes[bridge]}",)
            else:
                chains[chain] = (f"{_ANSWER} ip daddr @far fwd to {indexes[device]}",)
    # The set has the addresses of the containers on other nodes.
    return Table(FAST_PATH, {"far": "set { type ipv4_addr; }"}, hooks, chains, {"far": far})
