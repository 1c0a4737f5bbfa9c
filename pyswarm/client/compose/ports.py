"""Chooses the host address of a port for which the file names none."""

from core.host_addresses import LOOPBACK
from core.known_software import is_database_port
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.networks import host_binding
from pyswarm.client.compose.section import Section


def host_address(port: Section, service: Section, stack: Stack) -> str:
    """Return the address on which a port of the service is published; empty for all addresses."""
    return LOOPBACK if is_private_by_default(port, service, stack) else _stated_address(port, service, stack)


def is_private_by_default(port: Section, service: Section, stack: Stack) -> bool:
    """Return whether the port is one of a database or cache, and the file names no address for it."""
    is_of_database = is_database_port(service.text("image"), port.whole("target") or 0)
    return is_of_database and not _stated_address(port, service, stack)


def _stated_address(port: Section, service: Section, stack: Stack) -> str:
    return port.host_address("host_ip") or host_binding(service, stack)
