"""Selects the connections that may have begun while the packet filter's rules were missing.

The rules accept all packets of a known connection, and translate addresses only for a new one. So a connection between
two networks would continue after a repair, and datagrams to a virtual IP would never reach a task.
"""

from collections.abc import Callable
from functools import cache
from ipaddress import ip_address, ip_network

from worker.network.state import KnownNetwork, Networks


def stale_connection_filter(networks: Networks) -> Callable[[bytes, bytes], bool]:
    """Return a test for the packed addresses of the client and the server of a connection that is not translated."""
    subnets = [(ip_network(item.subnet), network) for network in networks.values() for item in network.settings.subnets]
    services = [service for network in networks.values() for service in network.services.values()]
    virtual_ips = {ip_address(address).packed for service in services for address in service.virtual_ips}

    @cache
    def network_of(packed: bytes) -> KnownNetwork | None:
        address = ip_address(packed)
        return next((network for subnet, network in subnets if address in subnet), None)

    def is_stale(client: bytes, server: bytes) -> bool:
        source, destination = network_of(client), network_of(server)
        if source is None and destination is not None and destination.settings.ingress:
            return False  # another node forwards a published port
        return source is not destination or server in virtual_ips

    return is_stale
