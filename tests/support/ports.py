"""Chooses free TCP ports for servers that tests start later."""

import socket

_BLOCK_SIZE = 50
"""Ports are reserved in blocks, because each reservation keeps a file descriptor until the process ends."""
_reservations: list[socket.socket] = []
_unused: list[int] = []


def free_port(count: int = 1) -> int:
    """Return the first of `count` consecutive ports that are free on all addresses.

    Other workers of the test run get different ports. The kernel does not assign the ports to connections, because they
    are below the ephemeral range.
    """
    while True:
        if len(_unused) < count:
            _unused[:] = _reserve_block()
        ports, _unused[:] = _unused[:count], _unused[count:]
        if all(map(_is_free, ports)):
            return ports[0]


def _reserve_block() -> range:
    """Reserve a block of ports for this process, with an abstract unix socket."""
    reservation = socket.socket(socket.AF_UNIX)
    _reservations.append(reservation)
    for first in range(20000, 30000, _BLOCK_SIZE):
        try:
            reservation.bind(f"\0pyswarm-tests-{first}")
        except OSError:
            continue
        return range(first, first + _BLOCK_SIZE)
    raise AssertionError("no free port")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True
