"""The labels `pyswarm.ready*`, and the rules by which a task without a health check is ready for clients."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import PortConfig, Protocol, Readiness, ReadyState, Task
from core.settings.label_families import Family, quoted, setting
from core.units import parse_duration

LABEL = "pyswarm.ready"
START_PERIOD = "pyswarm.ready.start-period"
OFF = "off"
MAX_OPEN_PORTS = 20
"""The most ports in each field of `Readiness`."""


def _ports(text: str) -> frozenset[int] | None:
    if text.lower() in (OFF, "false"):  # YAML 1.1 reads `off` as false
        return None
    words = [word.strip() for word in text.split(",")] if text else []
    if not all(word.isascii() and word.isdecimal() and len(word) <= 5 and 0 < int(word) < 65536 for word in words):
        raise InvalidArgument(f"{quoted(text)} is not a list of TCP ports: write it like 8000,8443, or {OFF}")
    return frozenset(map(int, words))


def _period(text: str) -> int:
    if (period := parse_duration(text)) and period < SECOND:
        raise InvalidArgument("use at least 1s, or 0s for none")
    return period


@dataclass(frozen=True, slots=True)
class Settings:
    """`ports` is None if readiness is not checked. Durations are nanoseconds."""

    # fmt: off
    ports: frozenset[int] | None = setting(LABEL, _ports, "ports",
        "Without a health check, a task runs only once it is ready on these TCP ports, like 8000,8443.",
        default=OFF, values="TCP ports, an empty text, or `off`")
    start_period: int = setting(START_PERIOD, _period, "duration",
        "Shortest start period of a health check, unless the service states one. Until the task has been healthy, the "
        "check also runs each second, unless it has a start interval.", default="0s")
    # fmt: on


FAMILY = Family("ready", LABEL, Settings)


def valid_settings(labels: Mapping[str, str]) -> Settings:
    """Return the settings, or the defaults if the labels are wrong."""
    return FAMILY.valid(labels) or Settings()


def ingress_address(task: Task) -> str:
    """Return the task's address in the ingress network, which its spec does not name; empty if it has none."""
    named = {reference.network_id for reference in task.spec.networks}
    return next((str(ip_interface(item.address).ip) for item in task.addresses if item.network_id not in named), "")


def plain_address(text: str) -> IPv4Address | IPv6Address:
    """Return a socket's address. An IPv4 address that is mapped to IPv6 is returned as IPv4."""
    address = ip_address(text)
    return getattr(address, "ipv4_mapped", None) or address


def accepts_clients(task: Task, address: str, through_ingress: bool) -> bool:
    """Return whether a socket of the task with this address accepts clients from other containers or hosts."""
    bound, named = plain_address(address), {reference.network_id for reference in task.spec.networks}
    others = {ip_interface(item.address).ip for item in task.addresses if item.network_id in named}
    return not bound.is_loopback and not (through_ingress and ingress_address(task) and bound in others)


def of_sockets(
    task: Task, sockets: Collection[tuple[str, int]], ports: Iterable[int], through_ingress: Collection[int]
) -> Readiness:
    """Return READY if one of `ports` accepts clients, else the reason. `sockets` are the listening (address, port).

    The clients of the ports `through_ingress` arrive at the task's address in the ingress network.
    """
    ports = sorted(ports)
    usable = {port for address, port in sockets if accepts_clients(task, address, port in through_ingress)}
    found = Readiness(open_ports=tuple(sorted(usable)[:MAX_OPEN_PORTS]))
    if opened := usable.intersection(ports):
        return replace(found, state=ReadyState.READY, port=min(opened))
    if bound := [(plain_address(address), port) for address, port in sockets if port in ports]:
        address, port = min(bound, key=lambda item: (item[0].is_loopback, item[0].version, item[1]))
        return replace(found, state=ReadyState.WRONG_ADDRESS, port=port, address=str(address))
    return replace(found, port=ports[0] if ports else 0)


def udp_targets(ports: Iterable[PortConfig]) -> frozenset[int]:
    """Return the ports in a task to which published UDP ports lead."""
    return frozenset(port.target_port for port in ports if port.protocol is Protocol.UDP)


def reason(readiness: Readiness) -> str:
    """Return why a task is not ready, such as `it does not listen on port 8000`."""
    port, others = str(readiness.port), ", ".join(map(str, readiness.open_ports))
    if readiness.is_udp:
        port = f"{port}/udp"
    match readiness.state:
        case ReadyState.WRONG_ADDRESS:
            return f"it listens on port {port} only at {readiness.address}, where clients do not arrive"
        case ReadyState.NO_RESPONSE:
            return f"it listens on port {port}, but does not respond"
        case ReadyState.SERVER_ERROR:
            return f"it responds with status {readiness.http_status} on port {port}"
    return f"it does not listen on port {port}" + (f", only on {others}" if others else "")
