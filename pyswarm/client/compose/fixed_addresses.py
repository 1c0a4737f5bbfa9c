"""Decides whether the keys `ipv4_address` and `ipv6_address` of a service take effect.

`docker stack` ignores them, so a value that cannot be used gives a warning, not an error.
"""

from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_network

from pyswarm.client.compose.names import is_external
from pyswarm.client.compose.section import Section


def fixed_address(service: Section, network: str, definition: Section) -> str:
    """Return the address of the service's task in the network; empty if the cluster chooses it."""
    address = service.section("networks").section(network).text("ipv4_address")
    return "" if not address or _obstacle(service, address, definition) else address


def ignored_addresses(service: Section, network: str, definition: Section) -> Iterator[tuple[str, str]]:
    """Yield each of the two keys that has no effect, with the reason."""
    own = service.section("networks").section(network)
    if own.text("ipv4_address") and (reason := _obstacle(service, own.text("ipv4_address"), definition)):
        yield "ipv4_address", reason
    ipv6 = own.text("ipv6_address")
    is_off = definition.flag("enable_ipv6") is False
    if ipv6 and not is_off and not _is_paired(fixed_address(service, network, definition), ipv6, definition):
        yield "ipv6_address", "a task's IPv6 address has the same position in its subnet as its IPv4 address"


def subnets_in_use(definition: Section) -> list[Section]:
    """Return the items of `ipam.config`. As for the Docker Engine, IPv6 subnets count only with `enable_ipv6`."""
    items = definition.section("ipam").sections("config")
    return [item for item in items if ":" not in item.text("subnet") or definition.flag("enable_ipv6")]


def _obstacle(service: Section, address: str, definition: Section) -> str:
    """Return why the service cannot have the address, or an empty string."""
    deploy = service.section("deploy")
    replicas = deploy.whole("replicas") if "replicas" in deploy else service.whole("scale")
    if deploy.text("mode") not in ("", "replicated") or (replicas or 0) > 1:
        return "only a replicated service with one replica can have a fixed address"
    if is_external(definition):
        return ""
    with suppress(ValueError):
        if any(IPv4Address(address) in ip_network(item.text("subnet")) for item in _subnets(definition)):
            return ""
    return f"no subnet in {definition.path}.ipam contains this address"


def _is_paired(ipv4: str, ipv6: str, definition: Section) -> bool:
    """Return whether a task with the address `ipv4` gets the address `ipv6`."""
    try:
        starts = {
            ":" in item.text("subnet"): int(ip_network(_counted_from(item)).network_address)
            for item in _subnets(definition)
        }
        return int(IPv4Address(ipv4)) - starts[False] == int(IPv6Address(ipv6)) - starts[True]
    except ValueError, KeyError:
        return False


def _counted_from(config: Section) -> str:
    subnet = config.text("subnet")
    return (":" in subnet and config.text("ip_range")) or subnet


def _subnets(definition: Section) -> list[Section]:
    return [item for item in subnets_in_use(definition) if item.text("subnet")]
