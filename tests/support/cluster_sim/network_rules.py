"""Checks that no address is assigned twice, and that nodes know a task's address before the task starts."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from ipaddress import ip_interface, ip_network
from itertools import combinations

from core.model import NetworkPeer, NodeState, Task, TaskState
from core.settings.network_options import is_encrypted
from manager.networks.acks import LIMIT
from manager.state.store import Event, EventKind
from tests.support.cluster_sim.tunnels import check_tunnels
lazy from tests.support.cluster_sim.agent import SimAgent
lazy from tests.support.cluster_sim.world import World

# Each check needs the same addresses again. Parsing them takes long.
_network, _interface = cache(ip_network), cache(ip_interface)


@dataclass
class _Wait:
    """Before a task starts or stops, `nodes` must apply the network changes."""

    since: int
    nodes: set[str]
    """Ids of nodes that were connected to the leader during the whole wait."""


class NetworkRules:
    def __init__(self, world: World) -> None:
        self._world = world
        self._starts: dict[str, _Wait] = {}
        self._stops: dict[str, _Wait] = {}
        self.checked: Counter[str] = Counter()

    # Changes of tasks, nodes and the leader

    def task_changed(self, event: Event, task: Task) -> None:
        if event.kind is EventKind.DELETE:
            self._starts.pop(task.id, None)
            self._stops.pop(task.id, None)
            return
        wait = _Wait(self._world.now, set(self._world.sessions))
        if task.addresses and TaskState.ASSIGNED <= task.status.state < TaskState.RUNNING:
            self._starts.setdefault(task.id, wait)
        node = self._world.cluster.store.node(task.node_id)
        if node is None or node.status.state is NodeState.DOWN:
            wait = _Wait(wait.since, set())  # Its tasks are lost, and may stop at any time, also after its return.
        if task.addresses and task.status.state is TaskState.RUNNING and task.desired_state >= TaskState.SHUTDOWN:
            self._stops.setdefault(task.id, wait)

    def node_left(self, node_id: str) -> None:
        for wait in self._waits():
            wait.nodes.discard(node_id)

    def leader_changed(self) -> None:
        """Restart the waits, as a new leader does. If a task had already waited for LIMIT, it may start or stop at any
        time."""
        for waits in (self._starts, self._stops):
            for wait in waits.values():
                if self._world.now - wait.since >= LIMIT:
                    wait.nodes.clear()
                wait.since = self._world.now

    def _waits(self) -> Iterator[_Wait]:
        yield from self._starts.values()
        yield from self._stops.values()

    # Starts and stops of tasks

    def check_start(self, task: Task) -> None:
        """Check that all nodes with containers in the task's networks know the task's addresses.

        Skip a task that the leader has already ended: other nodes forget it, but its own node may still start it.
        """
        if not self._is_unfinished(task):
            return
        for agent, network_id, peer in self._others(task, self._starts):
            self.checked["start"] += 1
            assert peer is not None, f"{task.id} starts, but {agent.id} does not know it in {network_id}"
            if self._is_encrypted(network_id):
                self.checked["encrypted start"] += 1
                assert peer.tunnel is not None, f"{task.id} starts, but {agent.id} lacks the key of its node"

    def check_stop(self, task: Task) -> None:
        """No node may send new connections to the task."""
        for agent, network_id, peer in self._others(task, self._stops):
            self.checked["stop"] += 1
            assert peer is None or not peer.serving, f"{task.id} stops, but {agent.id} still uses it in {network_id}"

    def _others(self, task: Task, waits: dict[str, _Wait]) -> Iterator[tuple[SimAgent, str, NetworkPeer | None]]:
        """Yield (agent, network id, entry for the task) for each agent that must know the task.

        Yield nothing if the task has already waited for LIMIT.
        """
        wait = waits.get(task.id)
        if wait is None or self._world.now - wait.since >= LIMIT:
            return
        ingress = {network.id for network in self._world.cluster.store.networks() if network.spec.ingress}
        for agent in (self._world.agents[node_id] for node_id in sorted(wait.nodes)):
            for network_id in {address.network_id for address in task.addresses} - ingress:
                if any(_is_in(other, network_id) and self._is_unfinished(other) for other in agent.running.values()):
                    yield agent, network_id, agent.networks_held.peers.get(network_id, {}).get(task.id)

    def _is_encrypted(self, network_id: str) -> bool:
        network = self._world.cluster.store.network(network_id)
        return network is not None and is_encrypted(network.spec.options)

    def _is_unfinished(self, task: Task) -> bool:
        stored = self._world.cluster.store.task(task.id)
        return stored is not None and stored.status.state <= TaskState.RUNNING

    # The state of the cluster

    def check(self) -> None:
        store = self._world.cluster.store
        allocated = [network for network in store.networks() if network.subnets]
        subnets = [_network(subnet.subnet) for network in allocated for subnet in network.subnets]
        assert not any(one.overlaps(other) for one, other in combinations(subnets, 2)), subnets
        assert len({network.vni for network in allocated}) == len(allocated), "two networks have the same VNI"
        held = [address for service in store.services() for address in service.endpoint.virtual_ips]
        unfinished = [task for task in store.tasks() if task.status.state <= TaskState.RUNNING]
        held += [address for task in unfinished for address in task.addresses]
        assert_unique(held)
        running = {task.id: task for agent in self._world.agents.values() for task in agent.running.values()}
        lost = {task_id for agent in self._world.agents.values() for task_id in agent.lost}
        assert_unique([address for task_id in running.keys() - lost for address in running[task_id].addresses])
        for address in held:
            network = store.network(address.network_id)
            assert network is not None, f"{address} is in a deleted network"
            (subnet,) = network.subnets
            number = _interface(address.address).ip
            assert number in _network(subnet.subnet), f"{address} is not in {subnet}"
            assert str(number) != subnet.gateway, f"{address} is the gateway's address"

    def check_settled(self) -> None:
        """Each node must know exactly the networks that it uses, and all tasks in these networks.

        In the ingress network, a node with tasks must know all nodes. The others know those with tasks, and two
        samples unless it is encrypted.
        """
        check_tunnels(self._world)
        store = self._world.cluster.store
        tasks = [task for task in store.tasks() if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING]
        ingress = {network.id for network in store.networks() if network.spec.ingress}
        for node in store.nodes():
            used = {address.network_id for task in tasks if task.node_id == node.id for address in task.addresses}
            expected = {
                network_id: {task.id for task in tasks if _is_in(task, network_id)} for network_id in used | ingress
            }
            for network_id in ingress:
                everyone = sorted(other.id for other in store.nodes())
                serving = {task.node_id for task in tasks if _is_in(task, network_id)}
                samples = [] if self._is_encrypted(network_id) else everyone[:2]
                expected[network_id].update(everyone if node.id in serving else {node.id, *serving, *samples})
            peers = self._world.agents[node.id].networks_held.peers
            assert {network_id: set(found) for network_id, found in peers.items()} == expected, node.id
            others = [found for network_id, found in peers.items() if network_id not in ingress]
            known = [peer for found in others for peer in found.values() if peer.service_id]
            unready = [peer.task_id for peer in known if not peer.serving]
            assert not unready, f"{node.id} sends no connections to {unready}"


def assert_unique(addresses: list[object]) -> None:
    counted = Counter(addresses)
    assert all(count == 1 for count in counted.values()), f"an address was assigned twice: {counted.most_common(3)}"


def _is_in(task: Task, network_id: str) -> bool:
    return any(address.network_id == network_id for address in task.addresses)
