"""Keeps the settings of the networks' bridges. The executor creates the bridges, but does not repair them."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from core.model import Subnet
from worker.network.links import Failures, query, run_batch
from worker.network.plan import bridge_name
from worker.network.state import KnownNetwork, Networks

_SETTINGS = Path("/proc/sys/net/ipv4/conf")
_LOOSE = "2"
"""The reverse path filter for a task that answers through another of its networks."""


def set_up(networks: Networks) -> Failures:
    """Configure new bridges. Return the commands that failed."""
    for network_id in networks:
        _set_loose_rp_filter(bridge_name(network_id))
    return run_batch("ip", [_enable_command(bridge_name(network_id)) for network_id in networks])


def repair(networks: Networks) -> bool:
    """Restore the bridges' settings, gateway addresses and routes. Return whether something was missing."""
    links = {link["ifname"]: link for link in query("ip", "-details", "address", "show", "type", "bridge")}
    routes = {(route["dev"], route["dst"]) for route in query("ip", "route", "show", "scope", "link") if "dev" in route}
    found = {name: network for key, network in networks.items() if (name := bridge_name(key)) in links}
    lines = [line for name, network in found.items() for line in _repair_commands(network, links[name], routes)]
    failures = run_batch("ip", lines)  # a bridge can have been removed meanwhile
    return any([len(failures) < len(lines), *map(_set_loose_rp_filter, found)])


def _repair_commands(network: KnownNetwork, link: dict[str, Any], routes: set[tuple[str, str]]) -> Iterator[str]:
    name, data = link["ifname"], link["linkinfo"]["info_data"]
    if "UP" not in link["flags"] or not (data.get("nf_call_iptables", 1) and data.get("nf_call_ip6tables", 1)):
        yield _enable_command(name)
    addresses = {address.get("local") for address in link["addr_info"]}
    for subnet in network.settings.subnets:
        if subnet.gateway not in addresses:
            yield gateway_command(name, subnet)
        elif ":" not in subnet.subnet and (name, subnet.subnet) not in routes:
            yield f"route append {subnet.subnet} dev {name} proto kernel scope link src {subnet.gateway}"


def gateway_command(bridge: str, subnet: Subnet) -> str:
    """Return the command that gives the bridge its address in the subnet."""
    length = subnet.subnet.partition("/")[2]
    return f"address replace {subnet.gateway}/{length} dev {bridge}{' nodad' if ':' in subnet.subnet else ''}"


def _enable_command(bridge: str) -> str:
    """Return the command that lets the bridge's packets pass the packet filter, which translates virtual IPs.

    The setting net.bridge.bridge-nf-call-iptables would do so for all bridges, also for those of virtual machines.
    """
    return f"link set dev {bridge} up type bridge nf_call_iptables 1 nf_call_ip6tables 1"


def _set_loose_rp_filter(bridge: str) -> bool:
    """Set the bridge's reverse path filter. Return whether it had another value."""
    setting = _SETTINGS / bridge / "rp_filter"
    with suppress(FileNotFoundError):  # the bridge was removed meanwhile
        if setting.read_text().strip() != _LOOSE:
            setting.write_text(_LOOSE)
            return True
    return False
