"""How often the leader sends changes of the ingress network, which all nodes use."""

from collections.abc import Callable

from core.clock import SECOND
from core.model import (
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkAddress,
    NetworkReference,
    NetworkSpec,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Service,
    ServiceSpec,
    StoreObject,
    Subnet,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.networks.network_feed import BROADCAST_PAUSE, NEW_SERVICE_DELAY, NetworkFeed
from manager.state.store import Store
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.feeds import CountingSession, term_without_writes

NODES = 500
INGRESS = Network("ing", spec=NetworkSpec("ingress", ingress=True), vni=4098, subnets=(Subnet("10.255.0.0/16"),))


class Timer:
    def cancel(self) -> None:
        """Do nothing, because the test fires only the newest timer."""


class Cluster:
    """The leader's networks, with a timer that the test fires."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.store = Store()
        self.put(INGRESS, *(_node(number) for number in range(NODES)))
        self.sessions = {node.id: CountingSession(node.id) for node in self.store.nodes()}
        self.delays: list[float] = []
        self.fire: Callable[[], None] = lambda: None
        self.store.watch(
            NetworkFeed(term_without_writes(self.store, self.clock, self._call_later, self.sessions)).observe
        )

    def put(self, *items: StoreObject) -> None:
        transaction = self.store.transaction()
        for item in items:
            transaction.create(item)
        self.store.expect(b"request", transaction.changes(), self.clock.now())
        transaction.rollback()
        self.store.apply(self.store.index + 1, b"request", b"")

    def _call_later(self, seconds: float, act: Callable[[], None]) -> Timer:
        self.delays.append(seconds)
        self.fire = act
        return Timer()


def _node(number: int) -> Node:
    description = NodeDescription(network_features=("overlay",))
    return Node(f"n{number}", description=description, status=NodeStatus(NodeState.READY, "", f"addr-{number}"))


def published(task_id: str) -> Task:
    addresses = (NetworkAddress("ing", f"10.255.0.{task_id}/16"),)
    return Task(task_id, node_id="n0", status=TaskStatus(state=TaskState.ASSIGNED), addresses=addresses)


def test_new_published_tasks_are_announced_to_all_nodes_together() -> None:
    cluster = Cluster()
    own, other = cluster.sessions["n0"], cluster.sessions["n1"]
    cluster.put(published("2"))
    assert (own.wakes, other.wakes, cluster.delays) == (1, 0, [0])
    cluster.fire()
    assert other.wakes == 1
    cluster.clock.advance(SECOND // 10)
    for task_id in ("3", "4", "5"):
        cluster.put(published(task_id))
    assert other.wakes == 1
    assert cluster.delays == [0, ((NODES - 1) * BROADCAST_PAUSE - SECOND // 10) / SECOND]
    cluster.fire()
    assert (other.wakes, other.broadcasts, own.broadcasts) == (2, 2, 0)


def test_names_of_a_new_service_wait_briefly_for_its_tasks() -> None:
    cluster = Cluster()
    cluster.put(Network("back", spec=NetworkSpec("back"), vni=4099, subnets=(Subnet("10.0.0.0/24"),)))
    addresses = (NetworkAddress("back", "10.0.0.2/24"),)
    cluster.put(Task("t", node_id="n0", status=TaskStatus(state=TaskState.ASSIGNED), addresses=addresses))
    session = cluster.sessions["n0"]
    task = TaskSpec(networks=(NetworkReference("back"),))
    cluster.put(Service("s", spec=ServiceSpec("web", task=task, endpoint=EndpointSpec(EndpointMode.DNSRR))))
    assert (session.wakes, cluster.delays[-1]) == (1, NEW_SERVICE_DELAY)
    cluster.fire()
    assert session.wakes == 2
