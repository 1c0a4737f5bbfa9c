"""Reports the old tasks of a switch that connection pools keep using. See `manager.releases.switch.pools`."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress

from core.errors import FailedPrecondition
from core.linux import tcp_connections
from core.linux.tcp_connections import Connection
from core.model import Task, TaskState
from worker.network.namespace import call_inside
from worker.network.state import KnownNetwork
from worker.tasks.task_manager import TaskManager

PERIOD = 1.0
"""Seconds between two readings of the connections."""
_FEWEST_REUSES = 2
"""So many readings must find a reused connection. A single one may be the end of a handshake, or a rare probe."""


def switched_clients(networks: Iterable[KnownNetwork], task: Task) -> set[str]:
    """Return the addresses of the containers that a switch sends to other tasks than this one.

    Routers and published ports use the ingress network, in which no task serves old clients.
    """
    addresses: set[str] = set()
    for network in networks:
        own = network.peers.get(task.id)
        service = network.services.get(task.service_id)
        if own is None or service is None or not own.serves_old_clients:
            continue
        for peer in network.peers.values():
            if peer.service_id != task.service_id and peer.task_id not in service.old_clients:
                addresses.update(peer.addresses)
    return addresses


class Reuses:
    """Tells a pool from open requests: its client sends more data on a connection that has had a response."""

    def __init__(self) -> None:
        self._count = 0
        self._received: dict[tuple[str, int], int] = {}

    @property
    def is_pool(self) -> bool:
        return self._count >= _FEWEST_REUSES

    def add_reading(self, connections: Iterable[Connection], clients: Collection[str]) -> None:
        """Compare the connections from the addresses `clients` with the last reading."""
        used = [item for item in connections if item.has_sent and item.client_address in clients]
        received = {(item.client_address, item.client_port): item.received_bytes for item in used}
        if any(size > self._received.get(client, size) for client, size in received.items()):
            self._count += 1
        self._received = received


class PoolWatch:
    """Reads connections only between a task's switch and its stop. A report lasts until the clients switch back."""

    def __init__(self, tasks: Mapping[str, TaskManager], networks: Callable[[], Collection[KnownNetwork]]) -> None:
        self._tasks = tasks
        self._networks = networks
        self._reuses: dict[str, Reuses] = {}
        self.networks_changed = asyncio.Event()

    async def run(self) -> None:
        while True:
            if not self._reuses:
                await self.networks_changed.wait()
            self.networks_changed.clear()
            await self.check()
            await asyncio.sleep(PERIOD)

    async def check(self) -> None:
        networks = self._networks()
        earlier, self._reuses = self._reuses, {}
        for manager in list(self._tasks.values()):
            container = manager.status.container
            if container is None or manager.must_stop or manager.status.state is not TaskState.RUNNING:
                continue
            clients = switched_clients(networks, manager.task)
            if not clients:
                manager.report_pool(has_pool=False)
                continue
            reuses = self._reuses[manager.task.id] = earlier.get(manager.task.id, Reuses())
            if not reuses.is_pool:
                reuses.add_reading(await asyncio.to_thread(_connections_of, container.pid), clients)
            if reuses.is_pool:
                manager.report_pool(has_pool=True)


def _connections_of(pid: int) -> list[Connection]:
    """Return the connections to the network of the process; none if it has ended."""
    with suppress(OSError, FailedPrecondition), call_inside(pid, tcp_connections.open_socket) as sock:
        return tcp_connections.incoming_connections(sock, pid)
    return []
