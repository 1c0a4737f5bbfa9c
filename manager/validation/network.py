"""Validation of a network's spec."""

import re
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from core.errors import InvalidArgument, PermissionDenied
from core.model import NetworkSpec, Subnet
from core.settings.network_options import ENCRYPTED, LAN_DRIVERS, MTU, NO_LAN_ADDRESSES, encryption_of
from manager.validation.checks import check_size

DRIVER = "overlay"
MAX_NAME = 128
SHORTEST_PREFIX, LONGEST_PREFIX = 8, 29
"""The limits of an IPv4 subnet's prefix length. A /29 has 6 addresses: for the gateway, a service and its tasks."""
_PREFIXES = {4: (SHORTEST_PREFIX, LONGEST_PREFIX), 6: (32, 128 - 32 + SHORTEST_PREFIX)}
"""The limits for each IP version. Each IPv6 subnet has at least as many addresses as the largest IPv4 subnet."""
_EXAMPLES = {4: "10.0.1.0/24", 6: "fd00:1::/64"}
_PREDEFINED = ("bridge", "default", "host", "none")
_SPECIAL = [
    ip_network(text)
    for text in ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/8", "fe80::/9", "ff00::/8")
]
"""Ranges that cannot be used between hosts."""
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
_MTU = re.compile(r"[0-9]{1,5}")
_MIN_MTU, _MAX_MTU = 68, 65_535


def validate_network_spec(spec: NetworkSpec) -> None:
    """Check a new network. Raise PermissionDenied for the name of a predefined network, like `bridge`."""
    if not spec.name:
        raise InvalidArgument("name must be provided")
    if spec.name in _PREDEFINED:
        raise PermissionDenied(f"{spec.name} is a pre-defined network and cannot be created")
    if len(spec.name) > MAX_NAME or not _NAME.fullmatch(spec.name):
        raise InvalidArgument(
            f"invalid network name {spec.name!r}: use at most {MAX_NAME} letters, digits, '_', '.' and '-', and begin "
            "with a letter or a digit"
        )
    if spec.driver != DRIVER:
        advice = f", where {NO_LAN_ADDRESSES}" if spec.driver in LAN_DRIVERS else f": use {DRIVER}"
        raise InvalidArgument(f"network driver {spec.driver!r} is not supported in a cluster{advice}")
    if spec.ipv6 and spec.ingress:
        raise InvalidArgument("the ingress network has IPv4 addresses only: leave IPv6 out")
    if spec.ipam_driver not in ("", "default") or spec.ipam_options:
        raise InvalidArgument(
            "only the default IPAM driver without options is supported: leave the IPAM driver and its options out"
        )
    _validate_options(spec)
    versions = [_validate_subnet(subnet) for subnet in spec.subnets]
    if len(set(versions)) < len(versions):
        raise InvalidArgument(
            "a network can have only one IPv4 subnet and one IPv6 subnet: create another network for the other subnets"
        )
    if 6 in versions and not spec.ipv6:
        raise InvalidArgument("the network has an IPv6 subnet, but IPv6 is not enabled: add --ipv6")
    check_size(spec)


def validate_address_pools(pools: Sequence[str], subnet_size: int) -> None:
    """Check the ranges from which networks get subnets with the prefix length `subnet_size`."""
    if not SHORTEST_PREFIX <= subnet_size <= LONGEST_PREFIX:
        raise InvalidArgument(
            f"subnet size is out of range: {subnet_size}: it must be from {SHORTEST_PREFIX} to {LONGEST_PREFIX}"
        )
    ranges: list[IPv4Network] = []
    for text in pools:
        pool = _parse_range("base pool", text)
        if isinstance(pool, IPv6Network):
            raise InvalidArgument(f"invalid base pool {pool}: pools have IPv4 addresses; IPv6 subnets need no pool")
        _check_purpose("base pool", pool)
        if pool.prefixlen > subnet_size:
            raise InvalidArgument(
                f"invalid CIDR: {text!r}. Subnet size is too small for pool: {subnet_size}: this pool is too small "
                f"for a /{subnet_size} subnet"
            )
        for other in ranges:
            if pool.overlaps(other):
                raise InvalidArgument(f"the address pools {other} and {pool} overlap: leave one of them out")
        ranges.append(pool)


def _validate_options(spec: NetworkSpec) -> None:
    for name, value in spec.options.items():
        if name == MTU:
            if not _MTU.fullmatch(value) or not _MIN_MTU <= int(value) <= _MAX_MTU:
                raise InvalidArgument(f"option {MTU}: {value!r} is not a number from {_MIN_MTU} to {_MAX_MTU}")
        elif name == ENCRYPTED:
            if encryption_of(value) is None:
                raise InvalidArgument(f"option {ENCRYPTED}: {value!r} is neither true nor false")
        else:
            raise InvalidArgument(
                f"network option {name!r} is not supported: networks have the options {ENCRYPTED} and {MTU}"
            )


def _validate_subnet(subnet: Subnet) -> int:
    """Check the subnet, and return its IP version. An empty subnet stands for an automatic subnet, which is IPv4."""
    if not subnet.subnet:
        if subnet.gateway or subnet.ip_range or subnet.reserved:
            raise InvalidArgument("a gateway, IP range or reserved address needs a subnet: set the subnet too")
        return 4
    whole = _parse_range("subnet", subnet.subnet)
    shortest, longest = _PREFIXES[whole.version]
    if not shortest <= whole.prefixlen <= longest:
        raise InvalidArgument(f"invalid subnet {whole}: its prefix length must be from {shortest} to {longest}")
    _check_purpose("subnet", whole)
    if subnet.ip_range:
        part = _parse_range("ip-range", subnet.ip_range)
        if part[0] not in whole or part.prefixlen < whole.prefixlen:
            raise InvalidArgument(f"invalid ip-range {part}: parent subnet {whole} doesn't contain ip-range")
        if part.version == 6 and part.prefixlen > longest:
            raise InvalidArgument(f"invalid ip-range {part}: its prefix length must be {longest} at most")
    if subnet.gateway:
        _check_address("gateway", subnet.gateway, whole)
    for name, address in subnet.reserved.items():
        _check_address(f"auxiliary address {name}", address, whole)
    return whole.version


def _check_purpose(what: str, found: IPv4Network | IPv6Network) -> None:
    if any(found.overlaps(special) for special in _SPECIAL):
        raise InvalidArgument(
            f"invalid {what} {found}: it has addresses with a special purpose; use a range like "
            f"{_EXAMPLES[found.version]}"
        )


def _parse_range(what: str, text: str) -> IPv4Network | IPv6Network:
    try:
        if "/" not in text:
            raise ValueError
        found = ip_network(text, strict=False)
    except ValueError:
        raise InvalidArgument(f"invalid {what} {text}: write it like {_EXAMPLES[6 if ':' in text else 4]}") from None
    if str(found) != text:
        raise InvalidArgument(f"invalid {what} {text}: it should be {found}")
    return found


def _check_address(what: str, text: str, subnet: IPv4Network | IPv6Network) -> None:
    try:
        address = ip_address(text)
    except ValueError:
        raise InvalidArgument(f"invalid {what} {text}: write it like {subnet[1]}") from None
    if str(address) != text:
        raise InvalidArgument(f"invalid {what} {text}: it should be {address}")
    if address not in subnet:
        raise InvalidArgument(f"invalid {what} {text}: parent subnet {subnet} doesn't contain this address")
    if address in (subnet.network_address, subnet.broadcast_address):
        raise InvalidArgument(f"invalid {what} {text}: the first and last address of {subnet} cannot be used")
