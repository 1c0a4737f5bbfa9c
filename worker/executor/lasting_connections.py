"""Finds the ports on which clients stay connected to a task, as the subscribers of a broker do."""

from collections.abc import Iterable
from contextlib import suppress

from core.errors import FailedPrecondition
from core.linux import tcp_connections
from core.linux.tcp_connections import Connection
from core.settings.ready import plain_address
from worker.network.namespace import call_inside

LASTING = 5.0
"""Seconds after which a connection counts as lasting."""
REMEMBERED = 300.0
"""Seconds for which its port counts afterwards. Clients reconnect, and each change is an entry of the Raft log."""


class LastingConnections:
    """Compares readings of a task's connections. Times are seconds of a steady clock."""

    def __init__(self, known_ports: Iterable[int], now: float) -> None:
        self._opened_at: dict[tuple[int, str, int], float] = {}
        self._seen_at = dict.fromkeys(known_ports, now)

    def ports(self, connections: Iterable[Connection], now: float) -> list[int]:
        """Add a reading, and return the ports that have had a lasting connection from another host lately."""
        earlier, self._opened_at = self._opened_at, {}
        for item in connections:
            if plain_address(item.client_address).is_loopback:
                continue
            key = (item.port, item.client_address, item.client_port)
            # The kernel does not tell a connection's age, but it is at least as old as its last data.
            self._opened_at[key] = earlier.get(key, now - max(item.since_sent, item.since_received))
            if now - self._opened_at[key] >= LASTING:
                self._seen_at[item.port] = now
        self._seen_at = {port: time for port, time in self._seen_at.items() if now - time < REMEMBERED}
        return sorted(self._seen_at)


def connections_of(pid: int) -> list[Connection]:
    """Return the connections to the network of the process; none if it has ended."""
    with suppress(OSError, FailedPrecondition), call_inside(pid, tcp_connections.open_socket) as sock:
        return tcp_connections.incoming_connections(sock, pid)
    return []
