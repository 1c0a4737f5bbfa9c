"""Finds the devices, routes and tables of other programs that have pyswarm's names or numbers. All functions block."""

import re
import socket
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from core.linux import listening
from core.linux.nftables import Nftables
from core.model import Protocol
from core.model.network import DEVICE_PREFIX
from core.model.node_addresses import OVERLAY_ADDRESSES
from worker.network.links import query
from worker.network.plan import BRIDGE_PREFIX, DEFAULT_BRIDGE, Device, is_bridge, is_device
from worker.network.rules import OWN_CHAIN, TABLE


class VxlanDevice(NamedTuple):
    name: str
    vni: int
    port: int
    has_all_ids: bool
    """Whether it is in the mode `external`, as Open vSwitch's and Cilium's are. It then shares its port with none."""


def vxlan_devices() -> list[VxlanDevice]:
    """Return the VXLAN devices of other programs. Raises FailedPrecondition and OSError."""
    links = query("ip", "-details", "link", "show", "type", "vxlan")
    foreign = ((link["ifname"], link["linkinfo"]["info_data"]) for link in links if not is_device(link["ifname"]))
    return [VxlanDevice(name, data.get("id", 0), data["port"], bool(data.get("external"))) for name, data in foreign]


def id_conflict(device: Device, others: Iterable[VxlanDevice]) -> str:
    """Name the device that has the id and the port of a plain network's `device`, with advice; empty if none has."""
    for other in others:
        if (other.vni, other.port) == (device.vni, device.port) and not device.is_encrypted:
            return (
                f"the device {other.name} of another program has its VXLAN id {other.vni} on UDP port {other.port}: "
                "remove the network and create it again, which gives it a free id, or move that device to another port"
            )
    return ""


def port_conflict(port: int, others: Iterable[VxlanDevice]) -> str:
    """Name the owner of the UDP port of plain networks, with advice. Call this if the port is known to be in use."""
    devices = (f"the device {other.name}" for other in others if other.port == port)
    owner = listening.process_on(Protocol.UDP, port) or next(devices, "another program")
    return (
        f"{owner} uses the UDP port {port}, which overlay networks need: free that "
        "port, or create the cluster with another --data-path-port"
    )


def has_foreign_default_bridge() -> bool:
    """Return whether the interface DEFAULT_BRIDGE is no bridge. Users may create that bridge to choose its subnet."""
    exists = DEFAULT_BRIDGE in (name for _, name in socket.if_nameindex())
    return exists and not query("ip", "link", "show", "dev", DEFAULT_BRIDGE, "type", "bridge")


def name_conflict(interface: str) -> str:
    return (
        f"the interface {interface} belongs to another program, but pyswarm's rules for {BRIDGE_PREFIX}* and "
        f"{DEVICE_PREFIX}* apply to its packets: rename it"
    )


def name_conflicts() -> Iterator[str]:
    """Yield a problem for each interface of another program whose name begins like pyswarm's."""
    for _, name in socket.if_nameindex():
        is_ours = is_bridge(name) or is_device(name)
        is_foreign = has_foreign_default_bridge() if name == DEFAULT_BRIDGE else not is_ours
        if is_foreign and name.startswith((BRIDGE_PREFIX, DEVICE_PREFIX)):
            yield name_conflict(name)


def route_conflicts() -> Iterator[str]:
    """Yield a problem for each route of another program to the nodes' overlay addresses."""
    for route in query("ip", "route", "show", "root", str(OVERLAY_ADDRESSES)):
        if not is_bridge(interface := route.get("dev", "another program")):
            yield (
                f"the route to {route['dst']} of {interface} takes addresses in {OVERLAY_ADDRESSES}, at which nodes "
                "behind a NAT are reached: move that network to other addresses"
            )


def table_conflict(nftables: Nftables) -> str:
    """Return a problem if somebody has given a table of their own the name of pyswarm's; else an empty string."""
    found = re.search(rf"^table {TABLE} \{{(.*?)^\}}", nftables.run("list chains"), re.MULTILINE | re.DOTALL)
    chains = re.findall(r"chain (\S+) \{", found[1]) if found else []
    if not chains or OWN_CHAIN in chains:
        return ""
    return (
        f"the nftables table `{TABLE}` with the chain `{chains[0]}` is not pyswarm's, and networks need this name: "
        "rename the table, also in /etc/nftables.conf, and restart pyswarm"
    )
