"""Which networks, peers and services each node receives.

A peer is a container in a network. In the ingress network, the nodes are also peers.
"""

from dataclasses import replace
from random import Random

import pytest

from core.model import (
    Cluster,
    ContainerSpec,
    ContainerStatus,
    Endpoint,
    EndpointMode,
    EndpointSpec,
    Network,
    NetworkAddress,
    NetworkPeer,
    NetworkReference,
    NetworkService,
    NetworkSettings,
    NodeDescription,
    NodeReport,
    NodeState,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
)
from core.model.status import ReportCode
from manager.networks import change_log, network_log, network_state
from tests.support.memory.network_world import BACK, FRONT, INGRESS, OVERLAY, World, node, peer, task


def test_node_receives_only_the_networks_of_its_unfinished_tasks() -> None:
    world = World(BACK, FRONT, node("n1"), node("n2"), node("idle"), task("a"), task("b", "n2", networks=("front",)))
    for node_id, networks in (("n1", ["back"]), ("n2", ["front"]), ("idle", [])):
        first = world.update(node_id)
        assert first is not None
        assert first.complete
        assert [change.network_id for change in first.changes] == networks
    effect = world.put(task("c", "n2"))
    assert effect.nodes == {"n1", "n2"}
    assert effect.starting == {("back",): ["c"]}
    whole, change = world.update("n2"), world.update("n1")
    assert whole is not None
    assert change is not None
    assert whole.changes[0].settings is not None
    assert [peer.task_id for peer in whole.changes[0].peers] == ["c", "a"]
    assert change.changes[0].settings is None
    assert [peer.task_id for peer in change.changes[0].peers] == ["c"]
    assert whole.version == change.version == world.index
    assert world.update("idle") is None


def test_node_without_unfinished_tasks_in_a_network_loses_the_network() -> None:
    world = World(BACK, node("n1"), node("n2"), task("a"), task("b"), task("c", "n2"))
    world.updates("n1")
    world.put(task("a", state=TaskState.FAILED))
    world.update("n1")
    assert list(world.held["n1"]) == ["back"]
    assert world.remove(Task, "b").nodes == {"n1", "n2"}
    last = world.update("n1")
    assert last is not None
    assert last.removed == ("back",)
    assert world.put(task("c", "n2", state=TaskState.RUNNING)).nodes == {"n2"}


def test_only_running_tasks_with_an_address_on_a_live_node_are_serving() -> None:
    world = World(BACK, node("n1"), task("a"))
    running = task("a", state=TaskState.RUNNING)
    for item, serving in (
        (task("a", state=TaskState.STARTING), False),
        (running, True),
        (replace(running, status=replace(running.status, container=ContainerStatus("c"))), False),
        (running, True),
        (node("n1", state=NodeState.DOWN), False),
        (node("n1", state=NodeState.UNKNOWN), True),
        (replace(running, desired_state=TaskState.SHUTDOWN), False),
    ):
        world.put(item)
        world.check("n1")
        assert peer(world).serving is serving, item


def test_peer_has_the_addresses_and_names_of_its_container() -> None:
    spec = TaskSpec(ContainerSpec(hostname="db-{{.Task.Slot}}"))
    world = World(BACK, INGRESS, node("n1"), replace(task("a", networks=("back", "ing")), spec=spec))
    world.updates("n1")
    assert peer(world) == NetworkPeer("a", ("ip-a",), "n1", "addr-n1", "db", ("db.1.a", "db-1"))
    assert peer(world, network="ing").names == ()
    world.put(replace(task("a", state=TaskState.RUNNING), spec=spec))
    world.put(node("n1", replace(OVERLAY, data_path_addr="192.0.2.7")))
    world.updates("n1")
    assert peer(world).names == ("db.1.a", "db-1", "0123456789ab")
    assert peer(world).node_addr == "192.0.2.7"


def test_prepared_task_gets_its_hostname_when_it_may_start() -> None:
    new = replace(task("a"), spec=TaskSpec(ContainerSpec(hostname="db-{{.Task.Slot}}")))
    world = World(BACK, node("n1"), replace(new, desired_state=TaskState.READY, replaces="old"))
    world.updates("n1")
    assert peer(world).names == ("db.1.a",)
    world.put(new)
    world.check("n1")
    assert peer(world).names == ("db.1.a", "db-1")


def test_service_has_its_names_and_virtual_ips_in_each_network() -> None:
    references = (NetworkReference("back", aliases=("sql",)), NetworkReference("front"))
    spec = ServiceSpec("db", task=TaskSpec(networks=references))
    waiting = Service("db", spec=spec)
    world = World(BACK, FRONT, INGRESS, node("n1"), task("a", networks=("back", "front")), waiting)
    world.updates("n1")
    assert "db" not in world.held["n1"]["back"], "the service has no address yet"
    addresses = (
        NetworkAddress("back", "10.0.1.2/24"),
        NetworkAddress("front", "10.0.2.2/24"),
        NetworkAddress("ing", "10.255.0.2/16"),
    )
    world.put(replace(waiting, endpoint=Endpoint(virtual_ips=addresses)))
    world.check("n1")
    held = world.held["n1"]
    assert held["back"]["db"] == NetworkService("db", ("db", "sql"), ("10.0.1.2",))
    assert held["front"]["db"] == NetworkService("db", ("db",), ("10.0.2.2",))
    assert held["ing"]["db"] == NetworkService("db", (), ("10.255.0.2",))
    world.put(replace(waiting, spec=replace(spec, endpoint=EndpointSpec(EndpointMode.DNSRR))))
    world.check("n1")
    assert held["back"]["db"] == NetworkService("db", ("db", "sql"), ())
    assert "db" not in held["ing"]
    world.remove(Service, "db")
    world.check("n1")
    assert "db" not in held["back"]


@pytest.mark.parametrize("seed", range(6))
def test_late_nodes_receive_the_same_networks_as_new_nodes(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "MIN_REMOVALS", 3)
    random = Random(seed)
    nodes = [f"n{number}" for number in range(5)]
    world = World(BACK, INGRESS, *map(node, nodes))
    for _ in range(150):
        name, home = random.choice("abcdef"), random.choice(nodes)
        known = world.tx.task(name)
        match random.randrange(4):
            case 0 if known is None:
                world.put(task(name, home, networks=random.choice([("ing",), ("back", "ing"), ("back",)])))
            case 1 if known is not None:
                world.remove(Task, name)
            case 2 if world.tx.node(home) is not None:
                world.put(node(home, replace(OVERLAY, data_path_addr=f"192.0.2.{random.randrange(9)}")))
            case 3:
                world.check(home)
    for node_id in nodes:
        world.check(node_id)


def test_node_that_does_not_support_networks_receives_none() -> None:
    world = World(BACK, node("n1"), node("old", NodeDescription("old")), task("a"), task("b", "old"))
    assert world.updates("old") == []
    assert world.table.nodes_of(["back"]) == {"n1"}
    world.put(node("old"))
    assert world.table.nodes_of(["back"]) == {"n1", "old"}


def test_node_receives_the_settings_of_the_network() -> None:
    world = World(Cluster("c", data_path_port=4800), BACK, node("n1"), task("a"))
    world.updates("n1")
    assert world.held["n1"]["back"]["settings"] == NetworkSettings("back", 4096, BACK.subnets, data_path_port=4800)


def test_network_without_subnets_is_not_sent() -> None:
    world = World(replace(BACK, subnets=()), node("n1"), task("a"))
    world.updates("n1")
    assert not world.held["n1"]
    assert world.table.nodes_of(["back"]) == set()
    world.put(BACK)
    world.check("n1")
    assert "a" in world.held["n1"]["back"]


def test_task_that_stops_is_reported_once_with_the_networks_in_which_it_served() -> None:
    world = World(BACK, INGRESS, node("n1"), task("a", state=TaskState.RUNNING, networks=("back", "ing")), task("b"))
    stopping = task("a", state=TaskState.RUNNING, desired=TaskState.SHUTDOWN, networks=("back", "ing"))
    assert world.put(stopping).stopping == {("back",): ["a"]}
    assert world.put(replace(stopping, desired_state=TaskState.REMOVE)).stopping == {}
    assert world.put(task("b", desired=TaskState.SHUTDOWN)).stopping == {}


def test_stop_of_a_bypassed_task_waits_for_nodes_that_may_still_send_it_clients() -> None:
    sound = node("n1")
    hung = replace(sound, description=replace(sound.description, reports=(NodeReport(ReportCode.HUNG_DISK),)))
    running = task("a", state=TaskState.RUNNING)
    world = World(BACK, hung, running)
    world.put(bypassed := replace(running, is_bypassed=True))
    assert world.put(replace(bypassed, desired_state=TaskState.SHUTDOWN)).stopping == {("back",): ["a"]}


def test_new_leader_finds_the_tasks_that_are_starting_or_stopping() -> None:
    table = World(
        BACK,
        node("n1"),
        task("starting", state=TaskState.PREPARING),
        task("running", state=TaskState.RUNNING),
        task("stopping", state=TaskState.RUNNING, desired=TaskState.SHUTDOWN),
        task("pending", state=TaskState.PENDING),
        task("ended", state=TaskState.COMPLETE),
    ).table
    assert table.begun.starting == {("back",): ["starting"]}
    assert table.begun.stopping == {("back",): ["stopping"]}


def test_node_that_missed_too_many_removals_receives_the_whole_network(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "MIN_REMOVALS", 2)
    world = World(BACK, node("n1"), node("n2"), task("a"), task("b", "n2"))
    world.updates("n1")
    world.updates("n2")
    for number in range(9):
        world.put(task(f"t{number}"))
        world.remove(Task, f"t{number}")
        change = world.update("n1")
        assert change is not None
        assert change.changes[0].settings is None, "the node has all earlier changes"
    late = world.update("n2")
    assert late is not None
    assert late.changes[0].settings is not None
    assert world.held["n2"] == world.held["n1"]


def test_large_network_is_sent_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network_log, "MAX_ENTRIES", 10)
    monkeypatch.setattr(network_state, "PART", 1_000)
    tasks = [task(f"t{number}") for number in range(95)]
    world = World(BACK, FRONT, node("n1"), *tasks, task("other", networks=("front",)))
    parts = world.updates("n1")
    assert len(parts) > 2
    assert [part.more for part in parts] == [True] * (len(parts) - 1) + [False]
    assert all(part.complete for part in parts)
    assert len(world.held["n1"]["back"]) == 96
    assert list(world.held["n1"]) == ["back", "front"]


def test_removed_networks_leave_no_state_behind() -> None:
    world = World(BACK, node("n1"), task("a"))
    world.updates("n1")
    world.remove(Task, "a")
    world.remove(Network, "back")
    assert not world.table._networks
    world.check("n1")
