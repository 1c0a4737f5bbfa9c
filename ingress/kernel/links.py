"""Routes the responses of tasks back to the entry node, to which the client has connected. All functions block."""

import json
from pathlib import Path

from core.errors import FailedPrecondition
from core.model import IngressNetwork
from core.model.network import node_mac_address
from core.programs import run_program
from ingress.kernel.rules import ANSWERS, ANSWERS_MASK

TABLE = 7077
"""The number of a routing table, and the priority of the rule that uses this table."""
_NEXT_HOP = "169.254.77.1"
"""A placeholder for the entry node. The packet filter inserts the entry node's MAC address."""
_SETTINGS = Path("/proc/sys/net/ipv4/conf")


def prepare(network: IngressNetwork, node_id: str) -> None:
    """Forward packets of published ports between the nodes. Raises FailedPrecondition and OSError."""
    mac = node_mac_address(node_id)
    (bridge,) = json.loads(_run("ip", "-json", "link", "show", network.bridge))
    if bridge["address"] != mac:
        (_SETTINGS / network.bridge / "arp_notify").write_text("1")  # running containers learn the new address
        _run("ip", "link", "set", "dev", network.bridge, "address", mac)
    others = sorted(network.nodes.keys() - {node_id})
    if others:
        # The placeholder gets the MAC address of another node. So packets to the placeholder leave the bridge through
        # the VXLAN device.
        neighbour = node_mac_address(others[0])
        _run("ip", "neigh", "replace", _NEXT_HOP, "lladdr", neighbour, "dev", network.bridge, "nud", "permanent")
        route = ("default", "via", _NEXT_HOP, "dev", network.bridge, "onlink", "table", str(TABLE))
        _run("ip", "route", "replace", *route)
    _route_answers()


def is_prepared(network: IngressNetwork, node_id: str) -> bool:
    """Return whether the routing rule and the route still exist. Raises FailedPrecondition and OSError."""
    has_route = not network.nodes.keys() - {node_id} or bool(_try("ip", "route", "show", "table", str(TABLE)))
    return has_route and bool(_run("ip", "rule", "show", "priority", str(TABLE)))


def _route_answers() -> None:
    """Let packets with the mark ANSWERS use the routing table. Earlier versions of the rule had no mask."""
    existing = json.loads(_run("ip", "-json", "rule", "show", "priority", str(TABLE)) or "[]")
    if not any("fwmask" in rule for rule in existing):
        mark = f"{ANSWERS:#x}/{ANSWERS_MASK:#x}"
        _run("ip", "rule", "add", "priority", str(TABLE), "fwmark", mark, "lookup", str(TABLE))
        for rule in existing:
            _run("ip", "rule", "delete", "priority", str(TABLE), "fwmark", rule["fwmark"])


def clean() -> None:
    _try("ip", "rule", "delete", "priority", str(TABLE))
    _try("ip", "route", "flush", "table", str(TABLE))


def _try(*command: str) -> str:
    """Return the command's output; empty if it fails or is not installed."""
    try:
        return _run(*command)
    except FailedPrecondition, FileNotFoundError:
        return ""


def _run(*command: str) -> str:
    done = run_program(command)
    if done.returncode:
        raise FailedPrecondition(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
    return done.stdout
