"""Finds networks whose subnets overlap with the subnets of the nodes' hosts."""

from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from ipaddress import ip_network

from core.limits import SITE_PREFIX
from core.model import Network, Node
from core.model.network import describe_overlap
from core.model.status import NodeReport, ReportCode


def with_overlaps(nodes: Iterable[Node], networks: Iterable[Network]) -> list[Node]:
    """Return the nodes. Their problems include the networks that overlap with the host's subnets or routes.

    Networks are created without overlaps. An overlap can arise later, when a node joins or a host's subnets change.
    Routes that are larger than a site do not count, because networks may have to lie inside them.
    """
    held = ((*_range_of(item.subnet), item.subnet, network) for network in networks for item in network.subnets)
    subnets = sorted(held, key=lambda item: item[0])

    @cache  # many hosts have the same subnets
    def problems_of(host_subnet: str, is_route: bool) -> tuple[NodeReport, ...]:
        if is_route and ip_network(host_subnet).prefixlen < SITE_PREFIX:
            return ()
        first, last = _range_of(host_subnet)
        begin = bisect_left(subnets, first, key=lambda item: item[1])
        end = bisect_left(subnets, last + 1, key=lambda item: item[0])
        return tuple(
            NodeReport(ReportCode.NETWORK, f"network {network.spec.name}: {overlap}", (network.id,))
            for _, _, subnet, network in subnets[begin:end]
            for overlap in [describe_overlap(network.spec.name, network.spec.ingress, subnet, host_subnet)]
        )

    def complete(node: Node) -> Node:
        description = node.description
        if description is None:
            return node
        found = [problem for item in description.host_subnets for problem in problems_of(item, False)]
        found += [problem for item in description.host_routes for problem in problems_of(item, True)]
        if not found:
            return node
        problems = tuple(dict.fromkeys((*description.network_problems, *(report.message for report in found))))
        reports = tuple(dict.fromkeys((*description.reports, *found)))
        return replace(node, description=replace(description, network_problems=problems, reports=reports))

    return [complete(node) for node in nodes]


def overlapping(subnet: str, host_subnets: Iterable[str]) -> str:
    """Return the first of `host_subnets` that overlaps with `subnet`; empty if there is none."""
    wanted = ip_network(subnet)
    return next((text for text in host_subnets if ip_network(text).overlaps(wanted)), "")


def _range_of(subnet: str) -> tuple[int, int]:
    """Return the first and the last address as numbers."""
    parsed = ip_network(subnet)
    return int(parsed.network_address), int(parsed.broadcast_address)
