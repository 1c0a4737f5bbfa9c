"""Keeps a rollback from opening a database or cache to other hosts again."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from core.database_ports import is_closed_database
from core.errors import FailedPrecondition
from core.host_addresses import ANY_IPV4, LOOPBACK, is_loopback, is_wildcard
from core.known_software import is_database_port
from core.model import PortConfig, ServiceSpec
from manager.rules.releases import is_same_spec


def with_closed_ports(earlier: ServiceSpec, current: ServiceSpec | None) -> ServiceSpec:
    """Return the `earlier` spec, with a database's ports no more open than they are in `current`.

    Raises FailedPrecondition if a closed database would return to the nodes' own network.
    """
    if current is None or "host" in current.task.node_networks:
        return earlier
    present = current.endpoint.ports if current.endpoint else ()
    image = earlier.task.container.image
    published = [(port.target_port, port.host_ip) for port in present]
    if "host" in earlier.task.node_networks and is_closed_database(image, published):
        raise FailedPrecondition(
            f"the rollback would open {earlier.name} to other hosts, because it used the network `host`: "
            "deploy the earlier version instead"
        )
    if earlier.endpoint is None:
        return earlier
    ports: list[PortConfig] = []
    for port in earlier.endpoint.ports:
        addresses = _addresses(port, present) if is_database_port(image, port.target_port) else [port.host_ip]
        restored = [replace(port, host_ip=address) for address in addresses]
        ports += [item for item in restored if item == port or item not in (*ports, *earlier.endpoint.ports)]
    return replace(earlier, endpoint=replace(earlier.endpoint, ports=tuple(ports)))


def check_not_only_opening(changes: Iterable[tuple[ServiceSpec, ServiceSpec | None]]) -> None:
    """Raise FailedPrecondition if a rollback would do nothing but open ports. Each pair is (earlier, current)."""
    opened = []
    for earlier, current in changes:
        closed = with_closed_ports(earlier, current)
        if not is_same_spec(closed, current):
            return
        if closed != earlier:
            opened.append(earlier.name)
    if opened:
        raise FailedPrecondition(
            f"the rollback would only open a port of {', '.join(opened)} to other hosts again: "
            f"to open a database or cache, publish its port on {ANY_IPV4}"
        )


def _addresses(port: PortConfig, present: Sequence[PortConfig]) -> list[str]:
    """Return the earlier address of a database's port, or the present ones if they are narrower."""
    same = (other for other in present if (other.target_port, other.protocol) == (port.target_port, port.protocol))
    addresses = list(dict.fromkeys(other.host_ip for other in same)) or [LOOPBACK]
    is_narrower = min(map(_privacy, addresses)) > _privacy(port.host_ip)
    return addresses if is_narrower else [port.host_ip]


def _privacy(address: str) -> int:
    """Return 0 for all addresses, 1 for one address that other hosts reach, and 2 for a loopback address."""
    if is_wildcard(address):
        return 0
    return 2 if is_loopback(address) else 1
