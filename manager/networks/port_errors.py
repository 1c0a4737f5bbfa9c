"""The published ports that nodes cannot serve. Users see them as errors of the services."""

from dataclasses import replace

from core.model import Node, NodeState, Service
from manager.rules.ingress_network import ingress_bindings
from manager.state.store import Commit, EventKind, Store


class PortErrors:
    """Stores the nodes that report errors, so that a request for a service does not have to check all nodes.

    Nodes that are down are left out, because their last report is out of date.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._nodes: dict[str, Node] = {}
        for node in store.nodes():
            self._observe(node)
        store.watch(self._take)

    def add_to(self, service: Service) -> Service:
        """Return `service` with an `error` that also names the nodes that cannot serve its ports."""
        if not self._nodes:
            return service
        own = ingress_bindings(service)
        errors = [
            f"node {node.description.hostname if node.description else node.id}: {error.message}"
            for node in self._nodes.values()
            for error in node.port_errors
            if error.binding in own
        ]
        return replace(service, error="; ".join(filter(None, (service.error, *errors)))) if errors else service

    def _take(self, commit: Commit) -> None:
        if commit.restored:
            self._nodes.clear()
            for node in self._store.nodes():
                self._observe(node)
        for event in commit.events:
            if isinstance(event.object, Node):
                self._observe(event.object, removed=event.kind is EventKind.DELETE)

    def _observe(self, node: Node, removed: bool = False) -> None:
        if node.port_errors and node.status.state is not NodeState.DOWN and not removed:
            self._nodes[node.id] = node
        else:
            self._nodes.pop(node.id, None)
