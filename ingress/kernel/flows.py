"""Finds UDP flows that the rules for published ports would now treat differently than at their first datagram.

The kernel applies these rules only to the first datagram, and a flow lasts for as long as its client sends.
"""

from collections.abc import Collection

from core.host_addresses import covers
from core.linux.conntrack import Flow
from core.model import Binding


def is_outdated(flow: Flow, ports: Collection[Binding], own: Collection[str], tasks: Collection[str]) -> bool:
    """Return whether the flow must be deleted, so that the rules apply to its next datagram.

    `ports` are the UDP ports that the kernel forwards, and `own` are this node's addresses. `tasks` are the addresses
    in the ingress network.
    """

    def is_published(address: str, number: int) -> bool:
        return any(port.port == number and covers(port.host_ip, address) for port in ports)

    if flow.responder != flow.destination and flow.responder in tasks:
        return not is_published(flow.destination, flow.destination_port)
    if flow.source in own:  # a program that had the port before may have sent the first datagram
        return flow.destination not in own and is_published(flow.source, flow.source_port)
    return flow.destination in own and is_published(flow.destination, flow.destination_port)
