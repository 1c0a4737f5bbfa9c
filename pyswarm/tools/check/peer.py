"""Tries the ports of another node, and compares its clock with this machine's."""

import asyncio
import errno
import socket
from collections.abc import AsyncIterator
from contextlib import closing

from core.clock import WallClock
from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.host_port import HostPort
from pyswarm.daemon.node.addresses import source_address
from pyswarm.daemon.node.enrollment import OtherVersion, clock_difference
from pyswarm.tools.check.findings import (
    RELAY,
    Finding,
    Port,
    Reply,
    Status,
    clock_finding,
    judged,
    manager_ports,
    reply_findings,
)
from worker.network.probe import small_mtu
from worker.network.uplink import link_with

_TCP_SECONDS = 3.0
_DATAGRAMS = 3
_DATAGRAM_SECONDS = 0.5
"""Seconds to wait for a refusal after each datagram."""


async def peer_findings(peer: HostPort, data_path: Port) -> AsyncIterator[Finding]:
    """Judge the link to `peer`, the replies of its ports, and its clock if it is a manager.

    `data_path` is the cluster's port for packets between nodes.

    Raises InvalidArgument if there is no host with this name.
    """
    try:
        found = await asyncio.get_running_loop().getaddrinfo(peer.host, peer.port, type=socket.SOCK_STREAM)
    except socket.gaierror:
        raise InvalidArgument(f"cannot find the host {peer.host!r}: check its name, or give its address") from None
    address = str(found[0][4][0])
    link = link_with(source_address(str(HostPort(address, peer.port))), address)
    for finding in judged("mtu", small_mtu(link), f"{link.mtu} on the link to {peer.host}", Status.WARNING):
        yield finding
    ports = (*manager_ports(peer.port), RELAY, data_path)
    tried = await asyncio.gather(*(_reply(address, port) for port in ports))
    replies = dict(zip(ports, tried, strict=True))
    for finding in reply_findings(peer.host, replies):
        yield finding
    if all(replies[port] is Reply.OPEN for port in manager_ports(peer.port)):
        yield await _clock(peer)


async def _clock(peer: HostPort) -> Finding:
    try:
        return clock_finding(peer.host, await clock_difference(str(peer), WallClock()))
    except OtherVersion as error:
        return Finding("version", Status.ERROR, error.message)
    except FailedPrecondition as error:
        return Finding("clock", Status.ERROR, f"{error.message}, for example with `timedatectl set-ntp true`")
    except PyswarmError as error:
        return Finding("clock", Status.UNKNOWN, error.message)


async def _reply(address: str, port: Port) -> Reply:
    try:
        return await (_tcp_reply if port.protocol == "TCP" else _udp_reply)(address, port.number)
    except TimeoutError:
        return Reply.SILENT
    except OSError as error:
        return Reply.REFUSED if error.errno == errno.ECONNREFUSED else Reply.UNREACHABLE


async def _tcp_reply(address: str, port: int) -> Reply:
    async with asyncio.timeout(_TCP_SECONDS):
        _, writer = await asyncio.open_connection(address, port)
    writer.transport.abort()
    return Reply.OPEN


async def _udp_reply(address: str, port: int) -> Reply:
    """Send empty datagrams. Raises ConnectionRefusedError if no program listens, TimeoutError if nothing comes back."""
    loop = asyncio.get_running_loop()
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with closing(socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)) as client:
        client.connect((address, port))
        for attempt in range(_DATAGRAMS):
            client.send(b"")
            try:
                async with asyncio.timeout(_DATAGRAM_SECONDS):
                    await loop.sock_recv(client, 1)
                    return Reply.OPEN
            except TimeoutError:
                if attempt == _DATAGRAMS - 1:
                    raise
    raise TimeoutError
