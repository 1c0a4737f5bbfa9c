"""The subnets to which this host is connected. The cluster's networks must not overlap with them."""

import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_network
from pathlib import Path

from worker.network.plan import BRIDGE_PREFIX

_ROUTES = Path("/proc/thread-self/net/route")
_IPV6_ROUTES = Path("/proc/thread-self/net/ipv6_route")
_RESOLV_CONF = Path("/etc/resolv.conf")
_DNS_SERVER = re.compile(r"^nameserver\s+(\S+)", re.MULTILINE)
_GATEWAY = 2
"""The flag RTF_GATEWAY."""
_ENGINE_BRIDGES = re.compile("docker0|docker_gwbridge|br-[0-9a-f]{12}")


def host_subnets() -> tuple[str, ...]:
    """Return the host's IPv4 subnets, except those of pyswarm's and Docker's bridges.

    A DNS server can be outside these subnets, so each server is added as a /32 subnet.
    """
    found = {subnet for subnet, interface in _connected() if not _ENGINE_BRIDGES.fullmatch(interface)}
    return tuple(map(str, sorted(found.union(_dns_servers()))))


def is_engine_bridge(interface: str) -> bool:
    return bool(_ENGINE_BRIDGES.fullmatch(interface))


def overlapping_subnet(subnet: str) -> str:
    """Return the host's subnet that overlaps with `subnet`, if any."""
    wanted = ip_network(subnet)
    connected = _connected_ipv6() if wanted.version == 6 else (found for found, _ in _connected())
    return next((str(found) for found in connected if found.overlaps(wanted)), "")


def _dns_servers() -> Iterator[IPv4Network]:
    text = _RESOLV_CONF.read_text(errors="replace") if _RESOLV_CONF.exists() else ""
    for address in _DNS_SERVER.findall(text):
        with suppress(ValueError):  # it is an IPv6 address
            yield IPv4Network(address)


def _connected() -> Iterator[tuple[IPv4Network, str]]:
    """Yield the IPv4 subnets that this host reaches without a gateway, each with its interface.

    Subnets behind a gateway are often large. So the cluster's networks are allowed to overlap with them.
    """
    for line in _ROUTES.read_text().splitlines()[1:]:
        interface, destination, _, flags, _, _, _, mask, *_ = line.split()
        if int(flags, 16) & _GATEWAY or int(mask, 16) == 0 or interface == "*" or interface.startswith(BRIDGE_PREFIX):
            continue
        yield IPv4Network(f"{_address(destination)}/{_address(mask)}"), interface


def _connected_ipv6() -> Iterator[IPv6Network]:
    if not _IPV6_ROUTES.exists():
        return
    for line in _IPV6_ROUTES.read_text().splitlines():
        destination, length, _, _, gateway, *_, interface = line.split()
        if 0 < int(length, 16) < 128 and not int(gateway, 16) and not interface.startswith(BRIDGE_PREFIX):
            yield IPv6Network((int(destination, 16), int(length, 16)))


def _address(text: str) -> IPv4Address:
    """Parse an address from the kernel's files: a hexadecimal number in the byte order of this machine."""
    return IPv4Address(int(text, 16).to_bytes(4, sys.byteorder))
