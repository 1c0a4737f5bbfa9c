"""Rules that keep the ports of databases and caches closed to other hosts, for commands, files and rollbacks."""

from collections.abc import Sequence

from core.host_addresses import ANY_IPV4, LOOPBACK, is_loopback
from core.known_software import is_database_port


def is_closed_database(image: str, ports: Sequence[tuple[int, str]]) -> bool:
    """Return whether a service is a database or cache that publishes no port, or one on a loopback address.

    `ports` has the target port and the host address of each published port.
    """
    if not ports:
        return is_database_port(image, 0)
    return any(is_database_port(image, target) and is_loopback(address) for target, address in ports)


def open_port_refusal(mapping: str) -> str:
    """Return why an open port, such as `5432:5432`, needs an address, and which ones to choose from."""
    advice = f"write {LOOPBACK}:{mapping} to close it, or {ANY_IPV4}:{mapping} to keep it open"
    return f"this port of a database or cache is open to other hosts: {advice}"
