"""The addresses that this host uses or routes to. The host cannot reach addresses inside its networks' subnets."""

import re
import socket
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Network, ip_address, ip_network
from itertools import islice

from core.limits import SITE_PREFIX
from core.model.status import NodeReport, ReportCode
from core.ports import DATA_PATH_PORT
from worker.network import rtnetlink
from worker.network.dns.resolvers import dns_servers
from worker.network.plan import DEFAULT_BRIDGE, is_bridge
from worker.network.rtnetlink import IPAddress, IPNetwork, Route
from worker.network.state import Networks

_ENGINE_BRIDGES = re.compile(f"docker0|docker_gwbridge|br-[0-9a-f]{{12}}|{DEFAULT_BRIDGE}")
"""The bridges whose subnets each host chooses itself."""
_ENGINE_POOLS = IPv4Network("172.16.0.0/12"), IPv4Network("192.168.0.0/16")
_MOST_READ = 10_000
"""The number of routes that are read. A router can have a million."""
_MOST_REPORTED = 250
"""The number of routes in the node's description, whose size is limited."""
_IPV6_SITE_PREFIX = 48


def host_subnets() -> tuple[str, ...]:
    """Return the IPv4 subnets and addresses (as /32) that the host needs, except those of containers."""
    return tuple(map(str, sorted(_outermost(_used(4, lambda name: is_bridge(name) or is_engine_bridge(name))))))


def host_routes() -> tuple[str, ...]:
    """Return the other private IPv4 subnets to which the host has routes, in any routing table.

    The engine's bridges in its default address pools are left out, because they come and go with users' containers.
    Only its default bridge stays.
    """
    lasting = _numbers_except(lambda name: is_engine_bridge(name) and name != "docker0")
    others = _numbers_except(is_bridge)
    found = {
        route.destination
        for route in _routes(4)
        if others.issuperset(route.interfaces)
        if isinstance(route.destination, IPv4Network) and route.destination.prefixlen > 1
        if not route.destination.network_address.is_global
        if lasting.issuperset(route.interfaces) or not any(route.destination.subnet_of(pool) for pool in _ENGINE_POOLS)
    }
    return tuple(map(str, sorted(summarized(found.difference(map(IPv4Network, host_subnets())), _MOST_REPORTED))))


def summarized(routes: Collection[IPv4Network], most: int) -> Collection[IPv4Network]:
    """Return at most `most` subnets that contain all `routes`. The smallest routes are widened first."""
    length = 32
    while len(routes) > most:
        length -= 1
        routes = {route.supernet(new_prefix=length) if route.prefixlen > length else route for route in routes}
    return routes


def is_engine_bridge(interface: str) -> bool:
    return bool(_ENGINE_BRIDGES.fullmatch(interface))


def overlapping_subnet(subnet: str) -> str:
    """Return a subnet or address (as /32 or /128) that the host needs and that overlaps with `subnet`, if any."""
    wanted = ip_network(subnet)
    return str(min(filter(wanted.overlaps, _outermost(_used(wanted.version, is_bridge))), default=""))


def diverted(networks: Networks) -> Iterator[NodeReport]:
    """Yield a problem for each network whose packets a routing rule sends elsewhere, for example into a VPN."""
    # The engine gives a new bridge its address first. The route appears when the bridge is up.
    routed = {route.destination for version in (4, 6) for route in _routes(version) if route.is_main}
    for network in networks.values():
        for item in network.settings.subnets:
            subnet, gateway = ip_network(item.subnet), ip_address(item.gateway)
            source = _source_for(subnet[-2])
            is_set_up = subnet in routed and _source_for(gateway) == gateway
            if is_set_up and (source is None or source not in subnet):
                message = (
                    f"network {network.settings.name}: a route of this host takes the packets for its subnet {subnet}, "
                    f"so virtual IPs do not work (see `ip route get {subnet[-2]}`): run `ip -{subnet.version} rule add "
                    f"to {subnet} lookup main priority 1`, or create the network with another --subnet"
                )
                yield NodeReport(ReportCode.NETWORK, message, (network.id,))


def _used(version: int, is_ignored: Callable[[str], bool]) -> set[IPNetwork]:
    """Return the subnets of the host's links, and the addresses of the host, its gateways and its DNS servers.

    A route without a gateway counts as a link, unless it is larger than a site: VPNs have such routes for all of
    10.0.0.0/8. `is_ignored` gets the names of interfaces.
    """
    counted = _numbers_except(is_ignored)
    found: set[IPNetwork] = {ip_network(server) for server in dns_servers()}
    for address in rtnetlink.addresses():
        if address.interface in counted and not address.local.is_loopback:
            found |= {address.subnet, ip_network(address.local)}
    for route in (route for route in _routes(version) if counted.issuperset(route.interfaces)):
        found.update(map(ip_network, route.gateways))
        is_small = route.destination.prefixlen >= (SITE_PREFIX if version == 4 else _IPV6_SITE_PREFIX)
        if is_small and route.is_main and route.interfaces and not route.gateways:
            found.add(route.destination)
    return {subnet for subnet in found if subnet.version == version}


def _outermost(subnets: Collection[IPNetwork]) -> Iterator[IPNetwork]:
    """Yield the subnets that are not inside another one. All must have the same IP version."""
    last = None
    for subnet in sorted(subnets, key=lambda item: (int(item.network_address), item.prefixlen)):
        if last is None or not last.overlaps(subnet):
            yield subnet
            last = subnet


def _routes(version: int) -> Iterable[Route]:
    return islice(rtnetlink.routes(version), _MOST_READ)


def _numbers_except(is_ignored: Callable[[str], bool]) -> set[int]:
    """Return the numbers of the other interfaces. A list of the ignored ones would miss a bridge created meanwhile."""
    return {number for number, name in socket.if_nameindex() if not is_ignored(name)}


def _source_for(address: IPAddress) -> IPAddress | None:
    """Return the address from which the host reaches `address`; None if there is no route. No packet is sent."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((str(address), DATA_PATH_PORT))
        return ip_address(probe.getsockname()[0])
    return None
