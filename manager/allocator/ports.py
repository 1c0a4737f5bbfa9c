"""Assigns published ports to services."""

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from core.errors import FailedPrecondition
from core.host_addresses import PortHolders
from core.model import Binding, Node, PortConfig, Protocol, PublishMode
from core.ports import AUTOMATIC_PORTS
from manager.allocator.hosts import used_ports

FIRST_AUTOMATIC, LAST_AUTOMATIC = AUTOMATIC_PORTS[0], AUTOMATIC_PORTS[-1]

Key = tuple[Protocol, int]


class PortTable:
    """An ingress port belongs to one service on each host address. Services can share a port in host mode."""

    def __init__(self) -> None:
        self._ports: dict[str, Sequence[PortConfig]] = {}
        self._holders = {mode: PortHolders[str]() for mode in PublishMode}
        self._next: dict[Protocol, int] = {}

    def restore(self, service_id: str, ports: Sequence[PortConfig], rivals: Collection[str] = ()) -> None:
        """Record ports that were allocated earlier, except ports that a service outside `rivals` holds."""
        self._hold(service_id, [port for port in ports if not self._other_holder(port, {service_id, *rivals})])

    def release(self, service_id: str) -> bool:
        """Release the service's ports. Return whether it held any."""
        ports = self._ports.pop(service_id, ())
        for port in ports:
            self._holders[port.publish_mode].remove(port.binding, service_id)
        return bool(ports)

    def allocate(
        self, service_id: str, wanted: Sequence[PortConfig], rivals: Collection[str] = (), nodes: Iterable[Node] = ()
    ) -> tuple[PortConfig, ...]:
        """Replace the service's ports with `wanted`. The services with the ids `rivals` may have the same ports.

        Ingress ports without a number get one that is also free on the hosts of `nodes`. Such a port keeps its previous
        number if its other fields are unchanged. Raises FailedPrecondition and changes nothing if a port is not
        available.
        """
        picked: defaultdict[PortConfig, deque[PortConfig]] = defaultdict(deque)
        stated = {(port.protocol, port.published_port) for port in wanted}
        for port in self._ports.get(service_id, ()):
            if (port.protocol, port.published_port) not in stated:
                picked[_without_number(port)].append(port)
        chosen = [
            former.popleft() if _is_automatic(port) and (former := picked[_without_number(port)]) else port
            for port in wanted
        ]
        self._check({service_id, *rivals}, chosen)
        taken = {(port.protocol, port.published_port) for port in chosen}
        if any(map(_is_automatic, chosen)):
            taken |= {(Protocol.TCP, number) for number in used_ports(nodes)}
        for position, port in enumerate(chosen):
            if _is_automatic(port):
                number = self._pick(port.protocol, taken)
                chosen[position] = replace(port, published_port=number)
                taken.add((port.protocol, number))
        self.release(service_id)
        self._hold(service_id, chosen)
        return tuple(chosen)

    def _check(self, allowed: Collection[str], ports: Sequence[PortConfig]) -> None:
        for port in ports:
            if holder := self._other_holder(port, allowed):
                raise FailedPrecondition(
                    f"port {port.binding} is used by service {holder}: "
                    "publish another port, or remove the port from that service"
                )

    def _other_holder(self, port: PortConfig, allowed: Collection[str]) -> str | None:
        if port.publish_mode is not PublishMode.INGRESS:
            return None
        holders = self._holders[PublishMode.INGRESS].of(port.binding)
        return next((item for item in holders if item not in allowed), None)

    def _pick(self, protocol: Protocol, taken: set[Key]) -> int:
        """Return the next free number. A released number is not reused at once."""
        count = LAST_AUTOMATIC - FIRST_AUTOMATIC + 1
        begin = self._next.get(protocol, FIRST_AUTOMATIC) - FIRST_AUTOMATIC
        for offset in range(count):
            number = FIRST_AUTOMATIC + (begin + offset) % count
            is_free = all(holders.is_free(Binding(protocol, number)) for holders in self._holders.values())
            if is_free and (protocol, number) not in taken:
                self._next[protocol] = number + 1
                return number
        raise FailedPrecondition(
            f"no free port is left between {FIRST_AUTOMATIC} and {LAST_AUTOMATIC}: "
            f"publish a port outside this range, or remove services"
        )

    def _hold(self, service_id: str, ports: Sequence[PortConfig]) -> None:
        self._ports[service_id] = ports
        for port in ports:
            self._holders[port.publish_mode].add(port.binding, service_id)


def _is_automatic(port: PortConfig) -> bool:
    return port.publish_mode is PublishMode.INGRESS and not port.published_port


def _without_number(port: PortConfig) -> PortConfig:
    return replace(port, published_port=0)
