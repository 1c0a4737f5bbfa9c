"""The leader's state of the networks, and the copies that nodes have received."""

from dataclasses import replace

from core.codec import load
from core.model import (
    ContainerStatus,
    Network,
    NetworkAddress,
    NetworkChange,
    NetworkPeer,
    NetworkSpec,
    NetworkUpdate,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    StoreObject,
    Subnet,
    Task,
    TaskState,
    TaskStatus,
)
from manager.networks.network_state import Effect, NetworkTable, NodeNetworks
from manager.state.store import KINDS, Kind, Store

OVERLAY = NodeDescription("host", network_features=("overlay",))
BACK = Network("back", spec=NetworkSpec("back"), vni=4096, subnets=(Subnet("10.0.1.0/24", "10.0.1.1"),))
FRONT = Network("front", spec=NetworkSpec("front"), vni=4097, subnets=(Subnet("10.0.2.0/24", "10.0.2.1"),))
INGRESS = Network("ing", spec=NetworkSpec("ingress", ingress=True), vni=4098, subnets=(Subnet("10.255.0.0/16"),))


def node(name: str, description: NodeDescription = OVERLAY, state: NodeState = NodeState.READY) -> Node:
    return Node(name, description=description, status=NodeStatus(state, "", f"addr-{name}"))


def task(
    task_id: str,
    node_id: str = "n1",
    state: TaskState = TaskState.ASSIGNED,
    desired: TaskState = TaskState.RUNNING,
    networks: tuple[str, ...] = ("back",),
    address: str = "172.17.0.2",
) -> Task:
    return Task(
        id=task_id,
        service_id="db",
        service_name="db",
        slot=1,
        node_id=node_id,
        status=TaskStatus(state=state, container=ContainerStatus("0123456789abcdef", address=address)),
        desired_state=desired,
        addresses=tuple(NetworkAddress(network, f"ip-{task_id}/24") for network in networks),
    )


class World:
    """The leader's state of the networks, and the copy that each node has received."""

    def __init__(self, *begin: StoreObject) -> None:
        self.tx = Store().transaction()
        for item in begin:
            self.tx.create(item)
        self.index = 10
        self.table = NetworkTable(self.tx, self.index)
        self.nodes: dict[str, NodeNetworks] = {}
        self.held: dict[str, dict[str, dict[str, object]]] = {}
        """For each node id, network id and item id: the peer or service that the node has received."""

    def put(self, *items: StoreObject) -> Effect:
        mark = self.tx.mark
        for item in items:
            known = self._known(item)
            if known is None:
                self.tx.create(item)
            else:
                self.tx.update(replace(item, meta=known.meta))
        return self._observe(mark)

    def remove(self, kind: Kind, *item_ids: str) -> Effect:
        mark = self.tx.mark
        for item_id in item_ids:
            self.tx.delete(kind, item_id)
        return self._observe(mark)

    def updates(self, node_id: str) -> list[NetworkUpdate]:
        """Return the node's next updates, and apply them."""
        sent = self.nodes.setdefault(node_id, NodeNetworks(node_id)).next(self.table)
        updates = [load(NetworkUpdate, message) for message in sent]
        held = self.held.setdefault(node_id, {})
        if updates and updates[0].complete:
            held.clear()
        for update in updates:
            for change in update.changes:
                _apply(held, change)
            for network_id in update.removed:
                del held[network_id]
        return updates

    def update(self, node_id: str) -> NetworkUpdate | None:
        """Return the node's next update, or None if nothing has changed for the node."""
        updates = self.updates(node_id)
        assert len(updates) <= 1
        return next(iter(updates), None)

    def check(self, node_id: str) -> None:
        """Check that the node's networks equal those that a new leader would send."""
        self.updates(node_id)
        fresh: dict[str, dict[str, object]] = {}
        for message in NodeNetworks(node_id).next(NetworkTable(self.tx, self.index)):
            for change in load(NetworkUpdate, message).changes:
                _apply(fresh, change)
        assert self.held[node_id] == fresh

    def _known(self, item: StoreObject) -> StoreObject | None:
        name = next(name for name, kind in KINDS.items() if kind is type(item))
        found: StoreObject | None = getattr(self.tx, name)(item.id)
        return found

    def _observe(self, mark: int) -> Effect:
        self.index += 1
        return self.table.observe(self.tx, self.tx.events_since(mark), self.index)


def _apply(held: dict[str, dict[str, object]], change: NetworkChange) -> None:
    if change.settings is not None:
        held[change.network_id] = {"settings": change.settings}
    items = held[change.network_id]
    for removed in (*change.removed_peers, *change.removed_services):
        items.pop(removed, None)
    items |= {peer.task_id: peer for peer in change.peers}
    items |= {service.service_id: service for service in change.services}


def peer(world: World, task_id: str = "a", network: str = "back", node_id: str = "n1") -> NetworkPeer:
    found = world.held[node_id][network][task_id]
    assert isinstance(found, NetworkPeer)
    return found
