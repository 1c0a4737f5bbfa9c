"""Reserves the host's ports for host-mode ports. The packet filter forwards their connections."""

import errno
import socket
from contextlib import ExitStack
from dataclasses import replace

from core.host_addresses import ANY_IPV4, with_address
from core.model import PortConfig, Protocol
from worker.task_errors import TaskError

_KINDS = {
    Protocol.TCP: (socket.SOCK_STREAM, socket.IPPROTO_TCP),
    Protocol.UDP: (socket.SOCK_DGRAM, socket.IPPROTO_UDP),
    Protocol.SCTP: (socket.SOCK_STREAM, socket.IPPROTO_SCTP),
}
_REASONS = {
    errno.EADDRINUSE: "another program or task uses it; stop that one, or publish another port",
    errno.EADDRNOTAVAIL: "this node does not have the address; add a placement constraint",
    errno.EPROTONOSUPPORT: "the kernel lacks the protocol; run `modprobe sctp`",
}


def reserve(port: PortConfig, opened: ExitStack) -> tuple[PortConfig, socket.socket]:
    """Return the port with its number on the host, and the socket that reserves it until `opened` closes.

    Raises TaskError.
    """
    protocol = Protocol(port.protocol)
    is_dual = not port.host_ip and socket.has_dualstack_ipv6()
    try:
        holder = opened.enter_context(socket.socket(socket.AF_INET6 if is_dual else socket.AF_INET, *_KINDS[protocol]))
        if is_dual:
            holder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        address = ("::" if is_dual else port.host_ip or ANY_IPV4, port.published_port)
        if protocol is Protocol.TCP and port.published_port:
            _bind_despite_old_connections(holder, address)
        else:
            holder.bind(address)
    except OSError as error:
        name = f"{with_address(port.host_ip, port.published_port)}/{protocol.name.lower()}"
        raise TaskError(f"cannot publish port {name}: {_REASONS.get(error.errno or 0, error)}") from error
    return replace(port, published_port=holder.getsockname()[1]), holder


def _bind_despite_old_connections(holder: socket.socket, address: tuple[str, int]) -> None:
    """Bind like a server, but refuse the connections that are not forwarded, such as those to [::1]."""
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(address)
    holder.listen()  # only this step excludes other sockets with SO_REUSEADDR
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    holder.shutdown(socket.SHUT_RD)
