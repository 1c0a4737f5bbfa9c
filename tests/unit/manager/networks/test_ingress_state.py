"""Published ports and the tasks that serve them."""

from collections.abc import Iterable
from dataclasses import replace
from random import Random

import pytest

from core.codec import decode
from core.model import (
    Binding,
    IngressChange,
    MainTask,
    Node,
    NodeState,
    NodeStatus,
    PortConfig,
    Protocol,
    PublishMode,
    Service,
    StoreObject,
    Task,
    TaskState,
)
from core.transport.port_table import PortTable
from manager.networks import change_log
from manager.networks.ingress_state import Change, IngressTable, NodePorts
from manager.state.store import Kind, Store
from tests.support.memory.leading import WEB, make_service, make_task

READY = NodeStatus(NodeState.READY, "", "10.0.0.1")


class World:
    """A store, and the table of published ports, which is updated after each write."""

    def __init__(self, *begin: StoreObject) -> None:
        self.tx = Store().transaction()
        for item in begin:
            self.tx.create(item)
        self.index = 10
        self.table = IngressTable(self.tx, self.index)

    def put(self, *items: StoreObject) -> Change:
        mark = self.tx.mark
        for item in items:
            known = self.tx.node(item.id) or self.tx.service(item.id) or self.tx.task(item.id)
            if known is None:
                self.tx.create(item)
            else:
                self.tx.update(replace(item, meta=known.meta))
        return self._observe(mark)

    def remove(self, kind: Kind, item_id: str) -> Change:
        mark = self.tx.mark
        self.tx.delete(kind, item_id)
        return self._observe(mark)

    def backends(self, port: int = 8080) -> list[str]:
        """Return `task at node address -> container:port` for every backend of the port."""
        state = self.table.state()
        assert state == IngressTable(self.tx, self.table.version).state(), "a new leader must build the same state"
        found: Iterable[str] = (
            f"{backend.task_id} at {backend.node_addr} -> {backend.address}:{backend.target_port}"
            for each in state.ports
            if each.published_port == port
            for backend in each.backends
        )
        return list(found)

    def _observe(self, mark: int) -> Change:
        self.index += 1
        return self.table.observe(self.tx, self.tx.events_since(mark), self.index)


def web() -> World:
    return World(Node(id="n1", status=READY), make_service(ports=WEB))


def running(task_id: str = "a", **changes: object) -> Task:
    return make_task(task_id, "n1", TaskState.RUNNING, **({"ports": WEB} | changes))  # type: ignore[arg-type]


def test_task_is_a_backend_while_it_runs_and_has_an_address() -> None:
    world = web()
    for unfit in (
        make_task("a", "n1", TaskState.STARTING, ports=WEB),
        running(address=""),
        running(ports=()),
    ):
        world.put(unfit)
        assert world.backends() == []
    assert world.put(running()).is_new
    assert world.backends() == ["a at 10.0.0.1 -> 172.17.0.2:80"]
    assert world.put(running(address="")) == Change(is_new=True), "a task without an address must leave the table"
    assert world.backends() == []
    world.put(running())
    assert world.put(make_task("a", "n1", TaskState.FAILED, ports=WEB)) == Change(is_new=True)
    assert world.backends() == []


def test_version_is_the_log_index_of_the_last_change() -> None:
    world = web()
    assert world.table.version == 10
    world.put(running())
    assert world.table.version == world.index == 11
    assert not world.put(replace(running(), status=replace(running().status, message="still up"))).is_new
    assert world.table.version == 11 < world.index
    assert world.table.state().version == 11


def test_backend_that_has_to_stop_is_reported_once() -> None:
    world = web()
    world.put(running("a"), running("b"))
    change = world.put(running("a", desired=TaskState.SHUTDOWN))
    assert change == Change(is_new=True, stopping=("a",))
    assert world.put(running("a", desired=TaskState.REMOVE)) == Change()
    assert world.backends() == ["b at 10.0.0.1 -> 172.17.0.2:80"]


def test_backend_whose_network_sidecar_fails_is_reported_before_it_has_to_stop() -> None:
    world, main = web(), MainTask("a", ("network",))
    world.put(running("a"), replace(running("proxy", ports=()), main=main))
    change = world.put(replace(make_task("proxy", "n1", TaskState.FAILED), main=main))
    assert change == Change(is_new=True, stopping=("a",))


def test_stopping_task_that_is_not_a_backend_is_not_reported() -> None:
    world = web()
    world.put(make_task("a", "n1", TaskState.PREPARING, ports=WEB))
    assert world.put(make_task("a", "n1", TaskState.PREPARING, TaskState.SHUTDOWN, ports=WEB)) == Change()


def test_backend_follows_the_address_and_state_of_its_node() -> None:
    world = web()
    world.put(running())
    world.put(Node(id="n1", status=replace(READY, addr="10.0.0.9")))
    assert world.backends() == ["a at 10.0.0.9 -> 172.17.0.2:80"]
    world.put(Node(id="n1", status=replace(READY, state=NodeState.UNKNOWN)))
    assert world.backends() == ["a at 10.0.0.1 -> 172.17.0.2:80"]
    world.put(Node(id="n1", status=replace(READY, state=NodeState.DOWN)))
    assert world.backends() == []
    world.put(Node(id="n1", status=READY))
    assert len(world.backends()) == 1
    world.remove(Node, "n1")
    assert world.backends() == []
    assert world.table.state().nodes == ()


def test_node_without_backends_changes_the_table_only_when_added_or_removed() -> None:
    world = web()
    assert world.put(Node(id="n2", status=READY)).is_new
    assert not world.put(Node(id="n2", status=replace(READY, addr="10.0.0.2"))).is_new
    assert not world.put(Node(id="n2", status=replace(READY, state=NodeState.DOWN))).is_new
    assert world.table.state().nodes == ("n1", "n2")
    assert world.remove(Node, "n2").is_new


def test_backend_keeps_the_target_port_it_was_created_with() -> None:
    world = web()
    world.put(running("old"))
    moved = (PortConfig(target_port=8000, published_port=8080), PortConfig(target_port=9000, published_port=9090))
    world.put(make_service(ports=moved))
    world.put(running("new", ports=moved))
    assert world.backends() == ["new at 10.0.0.1 -> 172.17.0.2:8000", "old at 10.0.0.1 -> 172.17.0.2:80"]
    assert world.backends(9090) == ["new at 10.0.0.1 -> 172.17.0.2:9000"]


def test_table_omits_host_mode_ports_and_ports_of_removed_services() -> None:
    world = web()
    host = PortConfig(target_port=1, published_port=7070, publish_mode=PublishMode.HOST)
    world.put(make_service("host", (host,)))
    world.put(running())
    assert [port.published_port for port in world.table.state().ports] == [8080]
    assert world.table.published_ports() == {Binding(Protocol.TCP, 8080)}
    assert world.remove(Service, "web").is_new
    assert world.table.state().ports == ()
    assert world.table.published_ports() == set()


def test_ports_of_unchanged_services_are_not_rebuilt() -> None:
    world = web()
    other = (PortConfig(target_port=80, published_port=9090),)
    world.put(make_service("other", other), running("b", service_id="other", ports=other))
    before = {port.service_id: port for port in world.table.state().ports}
    world.put(running())
    after = {port.service_id: port for port in world.table.state().ports}
    assert after["other"] is before["other"]
    assert after["web"] is not before["web"]


def test_new_address_matters_only_for_a_node_with_backends() -> None:
    world = web()
    assert world.put(Node(id="n2")).is_new
    assert not world.put(Node(id="n2", status=replace(READY, addr="10.0.0.2"))).is_new
    world.put(running())
    assert world.put(Node(id="n1", status=replace(READY, addr="10.0.0.9"))).is_new
    assert world.remove(Node, "n2").is_new


def test_label_requests_the_proxy_protocol_for_a_port() -> None:
    world = web()
    world.put(running())
    service = make_service(ports=WEB)

    def put_label(value: str) -> tuple[bool, int]:
        labels = {"pyswarm.proxy-protocol": value} if value else {}
        is_new = world.put(replace(service, spec=replace(service.spec, labels=labels))).is_new
        assert world.backends()
        return is_new, world.table.state().ports[0].proxy_protocol

    assert put_label("8080") == (True, 2)
    assert put_label("8080") == (False, 2)
    assert put_label("8080:v1") == (True, 1)
    assert put_label("9090") == (True, 0)
    assert put_label("") == (False, 0)
    assert put_label("invalid, from an earlier version") == (False, 0)


class Agent:
    """A node's copy of the published ports."""

    def __init__(self, world: World, node_id: str) -> None:
        self._world = world
        self._node_id = node_id
        self._sent = NodePorts()
        self.table = PortTable()
        self.received: list[IngressChange] = []

    def follow(self) -> None:
        message = self._sent.next(self._world.table, self._world.tx.tasks_of_node(self._node_id))
        if message is not None:
            change = decode(IngressChange, message.ingress_change)
            self.received.append(change)
            if change.complete:
                self.table = PortTable()
            self.table.apply(change)


LOCAL = (replace(WEB[0], host_ip="127.0.0.1"),)


@pytest.mark.parametrize(("before", "after", "serves"), [(WEB, LOCAL, True), (LOCAL, WEB, False)])
def test_old_task_serves_a_new_host_address_only_if_it_gets_no_new_clients(
    before: tuple[PortConfig, ...], after: tuple[PortConfig, ...], serves: bool
) -> None:
    world = World(Node(id="n1", status=READY), make_service(ports=before), running(ports=before))
    world.put(make_service(ports=after))
    assert [port.binding for port in world.table.state().ports] == [after[0].binding]
    assert bool(world.backends()) == serves


def test_nodes_receive_only_the_changes() -> None:
    world = web()
    agent = Agent(world, "n2")
    world.put(running("a"), running("b"))
    agent.follow()
    agent.follow()
    world.put(running("c"))
    world.remove(Task, "a")
    agent.follow()
    whole, change = agent.received
    assert whole.complete
    assert not change.complete
    assert [backend.task_id for port in change.ports for backend in port.backends] == ["c"]
    assert change.removed == ("a",)
    assert agent.table.state(0).ports == world.table.state().ports


def test_only_nodes_with_published_tasks_receive_the_ids_of_all_nodes() -> None:
    world = web()
    world.put(Node(id="n2", status=READY))
    agent = Agent(world, "n2")
    agent.follow()
    assert agent.table.nodes == set()
    world.put(make_task("a", "n2", TaskState.ASSIGNED, ports=WEB))
    agent.follow()
    assert agent.table.nodes == {"n1", "n2"}, "n2 must know all nodes before its task serves the port"
    world.remove(Node, "n1")
    world.put(Node(id="n3"))
    agent.follow()
    assert agent.table.nodes == {"n2", "n3"}


@pytest.mark.parametrize("seed", range(5))
def test_copies_of_slow_nodes_equal_the_leaders_table(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "MIN_REMOVALS", 3)
    random = Random(seed)
    world = World(Node(id="n1", status=READY), Node(id="n2", status=READY), make_task("z", "n1", ports=WEB))
    agents = [Agent(world, "n1"), Agent(world, "n1")]
    for step in range(200):
        name = random.choice("abcdef")
        match random.randrange(4):
            case 0:
                world.put(make_task(name, random.choice(["n1", "n2"]), TaskState.RUNNING, ports=WEB))
            case 1 if world.tx.task(name) is not None:
                world.remove(Task, name)
            case 2:
                world.put(make_service(ports=random.choice([WEB, ()])))
            case 3:
                world.put(Node(id=f"{name}{step}"))
                world.remove(Node, f"{name}{step}")
        if random.random() < 0.3:
            agents[0].follow()
    for agent in agents:
        agent.follow()
        assert agent.table.state(world.table.version) == world.table.state()


def test_label_of_a_migration_closes_the_ports_or_takes_them_over() -> None:
    world = web()
    world.put(running())
    service, backends = make_service(ports=WEB), world.backends()

    def put_labels(labels: dict[str, str]) -> list[bool]:
        assert world.put(replace(service, spec=replace(service.spec, labels=labels))).is_new
        return [port.takes_over for port in world.table.state().ports]

    assert put_labels({"pyswarm.port-handover": "closed"}) == []
    assert put_labels({"pyswarm.port-handover": "take-over"}) == [True]
    assert world.backends() == backends
    assert put_labels({}) == [False]
