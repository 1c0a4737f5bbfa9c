"""Finds the subnet of each IP range, gateway and reserved address of `network create`."""

from collections.abc import Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from itertools import combinations
from typing import Literal

from core.errors import InvalidArgument
from pyswarm.common import api

Network = IPv4Network | IPv6Network


def subnet_configs(
    subnets: Sequence[str], ranges: Sequence[str], gateways: Sequence[str], reserved: Mapping[str, str]
) -> list[api.Subnet]:
    """Return the API's configuration of each subnet, with the range, gateway and reserved addresses in this subnet.

    Raises InvalidArgument if an address lies in no subnet, if subnets overlap, or if a subnet has two ranges or
    gateways.
    """
    if len(subnets) < max(len(ranges), len(gateways)):
        raise InvalidArgument("every ip-range or gateway must have a corresponding subnet")
    configs: list[tuple[Network, api.Subnet]] = [(parse_range(subnet), {"Subnet": subnet}) for subnet in subnets]
    if any(one.overlaps(other) for (one, _), (other, _) in combinations(configs, 2)):
        raise InvalidArgument("multiple overlapping subnet configuration is not supported")
    field: Literal["IPRange", "Gateway"]
    for field, noun, plural, values in (
        ("IPRange", "range", "ranges", ranges),
        ("Gateway", "gateway", "gateways", gateways),
    ):
        for value in values:
            config = _config_of(value, noun, configs)
            if field in config:
                raise InvalidArgument(
                    f"cannot configure multiple {plural} ({value}, {config[field]}) for the same subnet "
                    f"({config['Subnet']})"
                )
            config[field] = value
    for name, address in reserved.items():
        _config_of(address, "aux-address", configs).setdefault("AuxiliaryAddresses", {})[name] = address
    return [config for _, config in configs]


def parse_range(text: str) -> Network:
    """Parse an address range in CIDR notation. Raises InvalidArgument."""
    try:
        if "/" in text:
            return ip_network(text, strict=False)
    except ValueError:
        pass
    raise InvalidArgument(f"invalid address range {text!r}: write it like 10.20.0.0/16")


def _config_of(value: str, noun: str, configs: Sequence[tuple[Network, api.Subnet]]) -> api.Subnet:
    """Return the configuration of the subnet that contains the address or range `value`."""
    try:
        address = ip_interface(value).ip
    except ValueError:
        raise InvalidArgument(f"invalid {noun} {value!r}: write it like 10.0.9.5") from None
    for subnet, config in configs:
        if address in subnet:
            return config
    raise InvalidArgument(f"no matching subnet for {noun} {value}")
