"""Decides a task's links and routes, and the subnet of the default bridge."""

import hashlib
from collections.abc import Collection, Container, Iterator, Sequence
from ipaddress import IPv4Network, ip_address, ip_network

from core.model import Subnet
from worker.executor.native.network.record import Link
from worker.network import Attachment
from worker.network.plan import DEFAULT_BRIDGE, mac_address
from worker.task_errors import TaskError

_POOLS = tuple(map(IPv4Network, ("172.17.0.0/16", "192.168.192.0/18", "172.30.0.0/16", "10.255.0.0/16")))
"""The sources of the default bridge's subnet. Users already avoid the first one, which is Docker's."""
_PREFIX_LENGTH = 20


def default_subnet(used: Collection[IPv4Network]) -> Subnet:
    """Return a subnet for the default bridge that overlaps with none of `used`. Raises TaskError."""
    for pool in _POOLS:
        for subnet in pool.subnets(new_prefix=_PREFIX_LENGTH):
            if not any(map(subnet.overlaps, used)):
                return Subnet(str(subnet), str(subnet[1]))
    raise TaskError(
        f"this host uses all of {', '.join(map(str, _POOLS))}, so the bridge {DEFAULT_BRIDGE} gets no subnet: create "
        f"it with `ip link add {DEFAULT_BRIDGE} type bridge`, and give it an address in a free subnet"
    )


def default_attachment(subnet: Subnet, taken: Container[str]) -> Attachment:
    """Return a place on the default bridge, at an address that is not `taken`. Raises TaskError."""
    for address in map(str, IPv4Network(subnet.subnet).hosts()):
        if address != subnet.gateway and address not in taken:
            mac = mac_address((address,))
            return Attachment("bridge", (address,), mac, nameserver="", bridge=DEFAULT_BRIDGE, subnets=(subnet,))
    raise TaskError(f"all addresses of {subnet.subnet} are in use on this node: put the service into a network")


def links(task_id: str, attachments: Sequence[Attachment]) -> tuple[Link, ...]:
    return tuple(
        Link(
            "veth" + hashlib.sha256(f"{task_id} {number}".encode()).hexdigest()[:11],
            attachment.bridge,
            tuple(f"{address}/{subnet.subnet.partition('/')[2]}" for address, subnet in _subnets(attachment)),
            attachment.mac,
        )
        for number, attachment in enumerate(attachments)
    )


def gateways(attachments: Sequence[Attachment]) -> tuple[str, ...]:
    """Return the gateways of the default routes: the first one of each IP version.

    Internal networks count only if the task has no other network.
    """
    found: dict[bool, str] = {}
    for attachment in [item for item in attachments if not item.internal] or attachments:
        for address, subnet in _subnets(attachment):
            found.setdefault(":" in address, subnet.gateway)
    return tuple(found.values())


def _subnets(attachment: Attachment) -> Iterator[tuple[str, Subnet]]:
    """Yield each address with its subnet."""
    for address in attachment.addresses:
        yield address, next(item for item in attachment.subnets if ip_address(address) in ip_network(item.subnet))
