"""Connects to the relay port of another node.

A node behind a NAT or a firewall accepts no connection at its advertised address. But it keeps its tunnel open, so it
is reached at its overlay address if the ingress network is encrypted. Callers try both, and use the first that answers.
"""

import asyncio
import socket
from contextlib import ExitStack, suppress

from core.model.node_addresses import overlay_address
from core.ports import RELAY_PORT
from core.transport import bulk

PROBE_TIMEOUT = 2.0
"""In seconds."""


async def connect(node_id: str, address: str, port: int = RELAY_PORT) -> socket.socket:
    """Return a non-blocking connection. If both addresses fail, raise the OSError of the advertised `address`."""
    direct = asyncio.create_task(_connect(address, port))
    attempts = {direct}
    winner = None
    try:
        await asyncio.wait(attempts, timeout=bulk.HEAD_START)
        if not direct.done() or direct.exception():
            attempts.add(asyncio.create_task(_connect(overlay_address(node_id), port, is_overlay=True)))
        for attempt in asyncio.as_completed(attempts):
            with suppress(OSError):
                winner = await attempt
                return winner
        return direct.result()
    finally:
        for task in attempts:
            if not task.cancel() and not task.exception() and task.result() is not winner:
                task.result().close()


async def relay_responds(node_id: str, address: str, port: int = RELAY_PORT) -> bool:
    """Return whether the relay closes a connection after a probe. The kernel alone would only accept it."""
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        async with asyncio.timeout(PROBE_TIMEOUT):
            with await connect(node_id, address, port) as sock:
                await loop.sock_sendall(sock, bulk.PROBE)
                sock.shutdown(socket.SHUT_WR)
                return await loop.sock_recv(sock, 1) == b""
    return False


async def _connect(address: str, port: int, is_overlay: bool = False) -> socket.socket:
    with ExitStack() as on_failure:
        sock = on_failure.enter_context(bulk.new_socket(address, is_overlay))
        await asyncio.get_running_loop().sock_connect(sock, (address, port))
        on_failure.pop_all()
    return sock
