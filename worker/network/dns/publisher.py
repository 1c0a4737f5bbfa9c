"""Sends the names of the node's networks to the DNS server, together with the containers that may ask for them."""

import asyncio
from collections.abc import Iterable, Mapping

from core.errors import PyswarmError
from core.model import DNSService, Task
from worker.network import Standalone
from worker.network.dns.resolvers import container_defaults
from worker.network.dns.zones import dns_clients, zones
from worker.network.state import Networks

DNS_TIMEOUT = 10.0
"""The longest wait for the DNS server, in seconds."""


class NamePublisher:
    """`tasks` are those from before the daemon's restart."""

    def __init__(self, node_id: str, dns: DNSService, tasks: Iterable[Task]) -> None:
        self._node_id = node_id
        self._dns = dns
        self.nameservers = {task.id: own for task in tasks if (own := nameservers_of(task))}
        """For each task id: the DNS servers in the task's spec."""
        self.standalone: Mapping[str, Standalone] = {}

    def forget_others(self, networks: Networks) -> None:
        """Forget the servers of the tasks that are in none of the networks."""
        used = {task_id for network in networks.values() for task_id in network.peers}
        self.nameservers = {task_id: own for task_id, own in self.nameservers.items() if task_id in used}

    async def publish(self, networks: Networks) -> dict[str, str]:
        """Serve the names of the networks. The result maps network ids to errors."""
        defaults = container_defaults().nameservers
        clients = dns_clients(networks, self._node_id, self.nameservers, self.standalone, defaults)
        try:
            async with asyncio.timeout(DNS_TIMEOUT):
                errors = await self._dns.apply(zones(networks, self._node_id), clients)
        except (PyswarmError, TimeoutError) as error:
            reason = str(error) or f"the relay does not answer within {DNS_TIMEOUT:g} s"
            return dict.fromkeys(networks, f"names do not resolve: {reason}")
        return {error.network_id: error.message for error in errors}


def nameservers_of(task: Task) -> tuple[str, ...]:
    """Return the DNS servers in the task's spec."""
    return task.spec.container.dns.nameservers if task.spec.container.dns is not None else ()
