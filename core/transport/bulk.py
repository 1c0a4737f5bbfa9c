"""How a connection to a relay port begins. The relay and the daemon both need this; see worker.bulk."""

import os
import socket

PREFIX = b"pyswarm-bulk 1 "
"""The first bytes of the connection. Connections between relays begin with a TLS record, whose first byte differs."""
PREAMBLE_SIZE = 48
"""The length of the prefix and the id of the transfer. TLS begins after these bytes."""
PROBE = PREFIX[:1]
"""The only data of a connection that asks whether the relay runs."""
HEAD_START = 0.25
"""Seconds for which only a node's advertised address is tried; see `core.transport.relay_port`."""


def new_socket(address: str, is_overlay: bool = False) -> socket.socket:
    """Return a non-blocking TCP socket for a connection to `address`."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if is_overlay:  # without an encrypted ingress network, fail at once instead of using the default route
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_DONTROUTE, 1)
    return sock


def socket_path(relay_socket: str | os.PathLike[str]) -> str:
    """Return the path of the Unix datagram socket to which the relay passes the connections."""
    return os.path.join(os.path.dirname(relay_socket), "bulk.sock")
