"""The published ports of all services, and the tasks that serve them. The leader and each node keep such a table."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.host_addresses import covers
from core.model import IngressChange, IngressState, PublishedPort

Ports = tuple[PublishedPort, ...]


class PortTable:
    """Contains the ports of services and of tasks. The ports of services have no backends.

    Each port of a task has the task as its only backend. A task serves only ports that its service publishes.
    """

    def __init__(self) -> None:
        self.nodes: set[str] = set()
        """The ids of the nodes whose relays may connect to the relays of other nodes."""
        self._services: dict[str, Ports] = {}
        self._tasks: dict[str, dict[str, Ports]] = {}
        """Service id -> task id -> the task's ports."""
        self._service_of: dict[str, str] = {}
        """Maps task ids to service ids."""
        self._joined: dict[str, Ports] = {}
        """Service id -> its ports with all backends. This is a cache."""

    def get(self, item_id: str) -> Ports:
        """Return the ports of the service or task."""
        service_id = self._service_of.get(item_id)
        return self._services.get(item_id, ()) if service_id is None else self._tasks[service_id][item_id]

    def put(self, item_id: str, ports: Ports) -> None:
        """Replace the ports of the service or task."""
        service_id = self._service_of.pop(item_id, item_id)
        self._joined.pop(service_id, None)
        self._services.pop(item_id, None)
        tasks = self._tasks.get(service_id, {})
        if tasks.pop(item_id, None) is not None and not tasks:
            del self._tasks[service_id]
        if ports and ports[0].backends:
            self._joined.pop(ports[0].service_id, None)
            self._tasks.setdefault(ports[0].service_id, {})[item_id] = ports
            self._service_of[item_id] = ports[0].service_id
        elif ports:
            self._services[item_id] = ports

    def apply(self, change: IngressChange) -> None:
        for item_id in change.removed:
            self.put(item_id, ())
        changed: dict[str, list[PublishedPort]] = {}
        for port in change.ports:
            changed.setdefault(item_of(port), []).append(port)
        for item_id, ports in changed.items():
            self.put(item_id, tuple(ports))
        self.nodes.difference_update(change.removed_nodes)
        self.nodes.update(change.nodes)

    def published(self) -> Iterator[PublishedPort]:
        """Yield all published ports, without their backends."""
        for ports in self._services.values():
            yield from ports

    def state(self, version: int) -> IngressState:
        ports = tuple(port for service_id in sorted(self._services) for port in self._ports_of(service_id))
        return IngressState(version, ports, tuple(sorted(self.nodes)))

    def _ports_of(self, service_id: str) -> Ports:
        if service_id not in self._joined:
            tasks = self._tasks.get(service_id, {})
            served: dict[tuple[int, int], list[PublishedPort]] = {}
            for task_id in sorted(tasks):
                for port in tasks[task_id]:
                    served.setdefault((port.protocol, port.published_port), []).append(port)
            self._joined[service_id] = tuple(
                _with_backends(port, served.get((port.protocol, port.published_port), ()))
                for port in self._services[service_id]
            )
        return self._joined[service_id]


def item_of(port: PublishedPort) -> str:
    """Return the id of the task or service to which a port of an IngressChange belongs."""
    return port.backends[0].task_id if port.backends else port.service_id


def _with_backends(port: PublishedPort, served: Sequence[PublishedPort]) -> PublishedPort:
    """Return a service's port with the backends of its tasks' ports `served`.

    During an update, old tasks can have another host address. They serve the port only if it gets no new clients.
    """
    backends = tuple(backend for item in served if covers(item.host_ip, port.host_ip) for backend in item.backends)
    return replace(port, backends=backends)
