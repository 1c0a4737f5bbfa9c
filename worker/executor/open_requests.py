"""Waits until a task has no open requests. It knows no protocol: it only sees which side has sent data last."""

import asyncio
import time

from core.errors import FailedPrecondition
from core.linux import tcp_connections
from core.linux.tcp_connections import DELAYED_ACK, Connection
from core.logs import logger
from worker.network.namespace import call_inside

QUIET_TIME = 5.0
"""A response counts as complete after this many seconds without data."""

log = logger("worker.executor")


def has_open_request(connection: Connection, waited: float) -> bool:
    """Return whether a client may wait for data. `waited` is the time (s) since the task should stop."""
    if connection.has_queued_data:
        return True
    if connection.has_received and _has_client_sent_last(connection):
        return True
    # A pool that keeps sending requests would never be quiet, so the best time is between two of them.
    is_reused = connection.has_received and connection.since_received < waited
    return not is_reused and connection.since_sent < QUIET_TIME


def _has_client_sent_last(connection: Connection) -> bool:
    if connection.has_equal_times:
        return not connection.is_interactive
    return not connection.has_sent or connection.since_received < connection.since_sent


def _may_hide_request(connection: Connection) -> bool:
    """Return whether a request may have followed the last response at once. It shows only after its delayed ACK."""
    return connection.has_equal_times and connection.since_received < DELAYED_ACK


async def until_idle(pid: int) -> None:
    """Return when no connection to the network of the process `pid` has an open request, or if none can be read."""
    begin = time.monotonic()
    was_idle = False
    try:
        with await asyncio.to_thread(call_inside, pid, tcp_connections.open_socket) as sock:
            while True:
                connections = await asyncio.to_thread(tcp_connections.incoming_connections, sock, pid)
                is_idle = not any(has_open_request(item, time.monotonic() - begin) for item in connections)
                if is_idle and (was_idle or not any(map(_may_hide_request, connections))):
                    return
                was_idle = is_idle
                await asyncio.sleep(DELAYED_ACK)
    except (OSError, FailedPrecondition) as error:
        log.info("cannot read the connections of a task; it stops without waiting for them", error=str(error))
