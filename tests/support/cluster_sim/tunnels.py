"""The WireGuard keys of a simulated node, and the rules for their rotation."""

from functools import partial

from core.model import NetworkPeer, NodeState, TaskState
from core.model.tunnels import KEY_SIZE, Tunnel, TunnelReport
from core.settings.network_options import is_encrypted
from manager.allocator.tunnels import check_report, with_report, with_switch
from manager.dispatcher.nodes import update
from manager.state.store import Transaction
lazy from tests.support.cluster_sim.world import World


class NodeKeys:
    """The node's keys. Like a real node, it gets its first key with its first encrypted network."""

    def __init__(self, world: World, node_id: str) -> None:
        self.report: TunnelReport | None = None
        self._world = world
        self._node_id = node_id
        self._made = 0

    def rotate(self) -> None:
        if self.report is not None and not self.report.next_key:
            self.report = TunnelReport(self.report.key, self._new_key())

    def applied(self, own: list[NetworkPeer]) -> None:
        """Act on the node's own peers in encrypted networks."""
        if self.report is None:
            self.report = TunnelReport(self._new_key()) if own else None
        elif any(
            peer.tunnel and peer.tunnel.may_switch and peer.tunnel.next_key == self.report.next_key for peer in own
        ):
            self.report = TunnelReport(self.report.next_key)

    def _new_key(self) -> bytes:
        self._made += 1
        return f"{self._node_id}/{self._made}".encode().ljust(KEY_SIZE)


def store_report(world: World, node_id: str, report: TunnelReport) -> None:
    def write(tx: Transaction) -> None:
        update(tx, node_id, partial(with_report, tx, report=report))

    check_report(world.cluster.store, node_id, report)
    world.cluster.write(write)


def allow_switch(world: World, node_id: str, key: bytes) -> None:
    """Store the permission. Each node that is not down and has this node as a peer must have the key."""
    store = world.cluster.store
    world.network_rules.checked["switch"] += 1
    for other in store.nodes():
        if other.status.state is not NodeState.DOWN and other.id != node_id:
            for network_id, peers in world.agents[other.id].networks_held.peers.items():
                if _share(world, network_id, node_id, other.id):
                    held = [peer.tunnel or Tunnel() for peer in peers.values() if peer.node_id == node_id]
                    assert all(item.next_key == key for item in held), f"{other.id} lacks the next key of {node_id}"
    world.cluster.write(lambda tx: update(tx, node_id, partial(with_switch, next_key=key)))


def _share(world: World, network_id: str, *node_ids: str) -> bool:
    """Return whether the network is encrypted, and the nodes exchange packets in it."""
    store = world.cluster.store
    network = store.network(network_id)
    if network is None or not is_encrypted(network.spec.options):
        return False
    has_tasks = [
        any(
            TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING and address.network_id == network_id
            for task in store.tasks_of_node(node_id)
            for address in task.addresses
        )
        for node_id in node_ids
    ]
    return any(has_tasks) if network.spec.ingress else all(has_tasks)


def check_tunnels(world: World) -> None:
    """Check a settled cluster: rotations have ended, and nodes have exactly the keys that their peers use."""
    store = world.cluster.store
    addresses = [node.tunnel.address for node in store.nodes() if node.tunnel]
    assert len(set(addresses)) == len(addresses), "a tunnel address was assigned twice"
    for node in store.nodes():
        for network_id, peers in world.agents[node.id].networks_held.peers.items():
            network = store.network(network_id)
            assert network is not None
            for peer in peers.values():
                report = world.agents[peer.node_id].networks_held.keys.report
                if is_encrypted(network.spec.options):
                    assert peer.tunnel is not None
                    assert report == TunnelReport(peer.tunnel.key), f"{node.id} has an old key of {peer.node_id}"
                else:
                    assert peer.tunnel is None
