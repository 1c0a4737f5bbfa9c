"""How a connection for bulk data begins. The relay and the daemon both need this; see worker.bulk."""

import os

PREFIX = b"pyswarm-bulk 1 "
"""The first bytes of the connection. Connections between relays begin with a TLS record, whose first byte differs."""
PREAMBLE_SIZE = 48
"""The length of the prefix and the id of the transfer. TLS begins after these bytes."""


def socket_path(relay_socket: str | os.PathLike[str]) -> str:
    """Return the path of the Unix datagram socket to which the relay passes the connections."""
    return os.path.join(os.path.dirname(relay_socket), "bulk.sock")
