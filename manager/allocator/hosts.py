"""The IPv4 addresses, VXLAN ids and ports that the nodes' hosts use. Networks and automatic ports avoid them."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Network

from core.limits import SITE_PREFIX
from core.model import Network, Node
from core.settings.network_options import is_encrypted


def conflicts(network: Network, node: Node) -> bool:
    """Return whether the node's host needs the VXLAN id of a plain network, or addresses in an automatic subnet."""
    if not is_encrypted(network.spec.options) and network.vni in used_vnis([node]):
        return True
    is_automatic = not any(item.subnet for item in network.spec.subnets)
    return is_automatic and any(map(IPv4Network(network.subnets[0].subnet).overlaps, _needed_by([node])))


def used_vnis(nodes: Iterable[Node]) -> set[int]:
    return {vni for node in nodes if node.description is not None for vni in node.description.host_use.vnis}


def used_ports(nodes: Iterable[Node]) -> set[int]:
    return {item.port for node in nodes if node.description is not None for item in node.description.host_use.ports}


def awaits_first_upgraded_node(nodes: Iterable[Node]) -> bool:
    """Return whether all stored descriptions are from another version, so that they may lack the hosts' subnets."""
    described = (node.description for node in nodes if node.description is not None)
    first = next(described, None)
    return first is not None and first.has_other_version and all(item.has_other_version for item in described)


def avoided_by(nodes: Iterable[Node]) -> Iterator[set[IPv4Network]]:
    """Yield sets of subnets to avoid, each smaller than the one before. The last one has only the needed subnets.

    The first set also has the hosts' routes, and the site around each needed subnet: a cloud network's other subnets
    lie behind the default route, and later nodes are likely to be in them. The largest of these are given up first, so
    a route for the whole address pool does not leave the cluster without subnets.
    """
    known = list(nodes)
    needed = _needed_by(known)
    routes = {route for node in known if node.description is not None for route in node.description.host_routes}
    sites = {subnet.supernet(new_prefix=SITE_PREFIX) for subnet in needed if subnet.prefixlen > SITE_PREFIX}
    optional = sites.union(_parsed(routes))
    for length in sorted({subnet.prefixlen for subnet in optional}):
        yield needed | {subnet for subnet in optional if subnet.prefixlen >= length}
    yield needed


def _needed_by(nodes: Iterable[Node]) -> set[IPv4Network]:
    """Return the nodes' addresses and their hosts' subnets. No network may overlap with them."""
    texts = set()
    for node in nodes:
        texts.add(node.status.addr)
        if node.description is not None:
            texts.update((node.description.data_path_addr, *node.description.host_subnets))
    return set(_parsed(texts))


def _parsed(texts: Iterable[str]) -> Iterator[IPv4Network]:
    """Yield the IPv4 addresses and subnets. Skip all other texts."""
    for text in texts:
        with suppress(ValueError):
            yield IPv4Network(text)
