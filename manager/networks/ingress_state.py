"""The ingress state lists the published ports, and the tasks (backends) that serve each port."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from core.codec import encode
from core.errors import InvalidArgument
from core.model import (
    Backend,
    Binding,
    IngressChange,
    IngressState,
    Node,
    NodeState,
    PortConfig,
    Protocol,
    PublishedPort,
    PublishMode,
    Service,
    Task,
    TaskState,
)
from core.settings import port_handover
from core.settings.proxy_protocol import proxy_versions, router_proxy_port
from core.settings.routes import is_router
from core.transport.port_table import Ports, PortTable
from manager.networks.change_log import Log
from manager.rules.clients import is_reachable, may_get_clients, with_affected_tasks
from manager.rules.handover import active_ports
from manager.state.store import Event, EventKind, View
from proto import dispatcher_pb2 as pb


@dataclass(frozen=True, slots=True)
class Change:
    is_new: bool = False
    """Whether the state has a new version."""
    stopping: tuple[str, ...] = ()
    """Tasks that are no longer backends. They have to stop now, or may have to before the nodes know this."""


class IngressTable:
    """Versions are indexes of the Raft log, so that they also increase after a change of the leader."""

    def __init__(self, view: View, version: int) -> None:
        self.version = self._begun = version
        self._table = PortTable()
        self._ports: Log[Ports] = Log()
        """The ports of services and tasks, by their ids."""
        self._nodes: Log[str] = Log()
        self._messages: dict[tuple[int, int | None], pb.DispatcherMessage] = {}
        """A cache for `message_since`, because many nodes receive the same changes."""
        for node in view.nodes():
            self._add_node(node.id, version)
        for service in view.services():
            self._put(service.id, _ports_of_service(service, view), version)
        for task in view.tasks():
            if task.ports:
                self._put(task.id, _ports_of_task(task, view), version)

    def observe(self, view: View, events: Sequence[Event], version: int) -> Change:
        """Apply the events of a log entry. `view` is the state after this entry, and `version` is its index."""
        is_new = False
        stopping = []
        for event in with_affected_tasks(view, events):
            item = event.object
            deleted = event.kind is EventKind.DELETE
            if isinstance(item, Service):
                is_new |= self._put(item.id, () if deleted else _ports_of_service(item, view), version)
            elif isinstance(item, Node):
                is_new |= self._update_node(event, item, view, version)
            elif isinstance(item, Task):
                ports = () if deleted else _ports_of_task(item, view)
                if self._put(item.id, ports, version):
                    is_new = True
                    if not ports and (item.desired_state >= TaskState.SHUTDOWN or not may_get_clients(view, item)):
                        stopping.append(item.id)
        if is_new:
            self.version = version
            self._messages.clear()
        return Change(is_new, tuple(stopping))

    @property
    def ports_version(self) -> int:
        """The version of the last change of ports or backends. Other versions change only the set of nodes."""
        return max(self._ports.changed_at, self._begun)

    def state(self) -> IngressState:
        return self._table.state(self.version)

    def published_ports(self) -> set[Binding]:
        return {port.binding for port in self._table.published()}

    def message_since(self, version: int, nodes_since: int | None) -> pb.DispatcherMessage:
        """Return the changes after `version`, or the whole state if necessary.

        The message contains the nodes that have changed after the version `nodes_since`, or no nodes if this is None.
        """
        if version < self._ports.forgotten or (nodes_since is not None and -1 < nodes_since < self._nodes.forgotten):
            version, nodes_since = -1, None if nodes_since is None else -1
        known = version, nodes_since
        if known not in self._messages:
            self._messages[known] = pb.DispatcherMessage(ingress_change=encode(self._change_since(*known)))
        return self._messages[known]

    def _change_since(self, version: int, nodes_since: int | None) -> IngressChange:
        items, removed = self._ports.since(version)
        nodes, removed_nodes = self._nodes.since(nodes_since) if nodes_since is not None else ([], [])
        ports = tuple(port for item in items for port in item)
        if version == -1:
            return IngressChange(self.version, True, ports, nodes=tuple(nodes))
        return IngressChange(self.version, False, ports, tuple(removed), tuple(nodes), tuple(removed_nodes))

    def _put(self, item_id: str, ports: Ports, version: int) -> bool:
        """Replace the ports of the service or task. Return whether they have changed."""
        if ports == self._table.get(item_id):
            return False
        self._table.put(item_id, ports)
        self._ports.put(item_id, ports or None, version)
        return True

    def _add_node(self, node_id: str, version: int) -> None:
        self._table.nodes.add(node_id)
        self._nodes.put(node_id, node_id, version)

    def _update_node(self, event: Event, node: Node, view: View, version: int) -> bool:
        is_new = event.kind is not EventKind.UPDATE
        if event.kind is EventKind.DELETE:
            self._table.nodes.discard(node.id)
            self._nodes.put(node.id, None, version)
        elif is_new:
            self._add_node(node.id, version)
        if is_new or (isinstance(event.old, Node) and _reachability(event.old) != _reachability(node)):
            for task in view.tasks_of_node(node.id):
                is_new |= self._put(task.id, _ports_of_task(task, view), version)
        return is_new


def _ports_of_service(service: Service, view: View) -> Ports:
    handover = service.spec.labels.get(port_handover.LABEL)
    if handover == port_handover.CLOSED:
        return ()
    ports = [port for port in active_ports(view, service) if port.publish_mode is PublishMode.INGRESS]
    try:
        proxied = proxy_versions(service.spec.labels) if ports else {}
    except InvalidArgument:  # older releases accepted invalid labels
        proxied = {}
    return tuple(
        replace(
            _published(service.id, port),
            proxy_protocol=proxied.get(port.published_port, 0) if port.protocol is Protocol.TCP else 0,
            takes_over=handover == port_handover.TAKE_OVER,
        )
        for port in ports
    )


def _ports_of_task(task: Task, view: View) -> Ports:
    """Return the ports that the task serves now. During an update, old tasks can have other ports than their
    service."""
    ports = [port for port in task.ports if port.publish_mode is PublishMode.INGRESS]
    container = task.status.container
    node = view.node(task.node_id) if ports else None
    if node is None or container is None or not is_reachable(view, task) or not may_get_clients(view, task):
        return ()
    return tuple(_published(task.service_id, port, _backend(task, node, container.address, port)) for port in ports)


def _backend(task: Task, node: Node, address: str, port: PortConfig) -> Backend:
    proxy_port = router_proxy_port(port.target_port) if is_router(task) else 0
    return Backend(task.id, node.id, node.status.addr, address, port.target_port, proxy_port)


def _published(service_id: str, port: PortConfig, *backends: Backend) -> PublishedPort:
    return PublishedPort(service_id, port.protocol, port.published_port, backends, host_ip=port.host_ip)


def _reachability(node: Node) -> tuple[str, bool]:
    return node.status.addr, node.status.state is NodeState.DOWN


def is_published(task: Task) -> bool:
    """Return whether other nodes may forward connections to this task, now or soon."""
    published = any(port.publish_mode is PublishMode.INGRESS for port in task.ports)
    return published and task.status.state <= TaskState.RUNNING


class NodePorts:
    """Creates the messages about published ports for one connection of a node."""

    def __init__(self) -> None:
        self._version = -1
        """The version of the last message."""
        self._has_nodes = False

    def next(self, table: IngressTable, tasks: Iterable[Task]) -> pb.DispatcherMessage | None:
        """Return the changes since the last call. `tasks` are the node's tasks.

        The node receives the ids of all nodes once it has a published task. Its relay needs them to accept the
        connections that other nodes forward.
        """
        needs_nodes = self._has_nodes or any(map(is_published, tasks))
        if self._version == table.version and self._has_nodes == needs_nodes:
            return None
        version, self._version = self._version, table.version
        if not needs_nodes:
            return table.message_since(version, None) if version < table.ports_version else None
        nodes_since = version if self._has_nodes else -1
        self._has_nodes = True
        return table.message_since(version, nodes_since)
