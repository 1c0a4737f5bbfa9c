"""Decides from which addresses the routers expect the PROXY protocol."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from core.model import Node, RouterSpec
from manager.rules.node_addresses import data_path_of
from manager.state.store import View

_Address = IPv4Address | IPv6Address
_Network = IPv4Network | IPv6Network


def balancer_networks(view: View, spec: RouterSpec) -> tuple[str, ...]:
    """Return the networks of the load balancers. A node's address counts only if the spec names it alone.

    Containers use their node's address. They send no header, and must not be able to claim a visitor's address.
    """
    if not (spec.proxy_protocol_from and spec.skips_nodes):
        return spec.proxy_protocol_from
    of_nodes = [address for node in view.nodes() for address in _addresses_of(node)]
    parts: list[_Network] = []
    for network in map(ip_network, spec.proxy_protocol_from):
        parts += [network] if network.num_addresses == 1 else _without(network, of_nodes)
    return tuple(map(str, parts))


def _addresses_of(node: Node) -> list[_Address]:
    found = []
    for text in (node.status.addr, data_path_of(node)):
        with suppress(ValueError):  # empty before the node's first connection
            found.append(ip_address(text))
    return found


def _without(network: _Network, addresses: Sequence[_Address]) -> Iterator[_Network]:
    """Yield the largest subnets that have none of the addresses, in ascending order."""
    inside = [address for address in addresses if address in network]
    if not inside:
        yield network
    elif network.num_addresses > 1:
        for half in network.subnets():
            yield from _without(half, inside)
