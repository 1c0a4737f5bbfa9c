"""The index of nodes, and its pools. A pool contains the nodes that satisfy one set of requirements.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

from core.model import Binding, NodeState, Protocol, TaskState
from manager.scheduler.nodes import MAX_POOLS, Nodes
from manager.scheduler.requirements import Requirements, RequirementsCache
from tests.support.memory.scheduling import waiting_task
from tests.support.memory.stage import make_node

ANY = Requirements()


def index(*node_ids: str) -> Nodes:
    nodes = Nodes(RequirementsCache(), lambda node_id: False)
    for node_id in node_ids:
        nodes.put(make_node(node_id))
    return nodes


def running(task_id: str, service_id: str, node_id: str, **wishes: object):
    task = waiting_task(task_id, service_id, node_id=node_id, **wishes)
    return replace(task, status=replace(task.status, state=TaskState.RUNNING))


def test_SCH_23_resources_of_a_task_are_released_exactly_once():
    nodes = index("n")
    info = nodes.get("n")
    before = (info.nano_cpus, info.memory_bytes, info.load)
    task = running("t", "a", "n", cpus=1, memory=1 << 30, host_ports=[80])
    for _ in range(2):
        nodes.observe(task)
    assert (info.nano_cpus, info.memory_bytes, info.load) == (before[0] - 10**9, before[1] - (1 << 30), 1)
    assert list(info.host_ports.of(Binding(Protocol.TCP, 80))) == ["t"]
    for _ in range(2):
        nodes.observe(replace(task, status=replace(task.status, state=TaskState.FAILED)))
        nodes.forget(task)
    assert (info.nano_cpus, info.memory_bytes, info.load) == before
    assert info.host_ports.is_free(Binding(Protocol.TCP, 80))
    assert nodes.copies(("a", False)) == {}


def test_SCH_23_host_port_stays_with_the_first_of_two_tasks():
    nodes = index("n")
    info = nodes.get("n")
    first, second = (running(task_id, task_id, "n", host_ports=[80]) for task_id in ("first", "second"))
    nodes.observe(first)
    nodes.observe(second)
    nodes.forget(second)
    assert list(info.host_ports.of(Binding(Protocol.TCP, 80))) == ["first"]


def test_changed_node_keeps_the_reservations_of_its_tasks():
    nodes = index("n")
    nodes.observe(running("t", "a", "n", cpus=1, memory=1 << 30))
    info = nodes.put(make_node("n", cpus=2, memory=1 << 29))
    assert (info.nano_cpus, info.memory_bytes) == (10**9, -(1 << 29))


def test_removed_node_has_no_tasks_and_is_in_no_pool():
    nodes = index("n", "m")
    nodes.observe(running("t", "a", "n"))
    pool = nodes.pool(ANY)
    info = nodes.get("n")
    nodes.drop("n")
    nodes.drop("n")
    nodes.forget(running("t", "a", "n"))
    assert nodes.copies(("a", False)) == {}
    assert not pool.admits(info)
    assert [node.id for node in pool.lightest(5, {}, 0, ())] == ["m"]


def test_pool_follows_changes_of_its_nodes():
    nodes = index("n0", "n1", "n2")
    pool = nodes.pool(ANY)
    nodes.observe(running("t0", "a", "n0"))
    nodes.observe(running("t1", "a", "n1"))
    nodes.observe(running("t2", "b", "n1"))
    assert [node.id for node in pool.lightest(5, {}, 0, ())] == ["n2", "n0", "n1"]
    nodes.observe(replace(running("t1", "a", "n1"), desired_state=TaskState.SHUTDOWN))
    nodes.forget(running("t2", "b", "n1"))
    nodes.put(make_node("n2", state=NodeState.DOWN))
    assert [node.id for node in pool.lightest(1, {}, 0, ())] == ["n1"]
    assert pool.explain() == "no suitable node (1 node not available for new tasks)"


def test_pool_finds_nodes_by_the_number_of_tasks_of_a_service():
    nodes = index("n0", "n1", "n2", "n3")
    pool = nodes.pool(ANY)
    nodes.observe(running("a0", "a", "n0"))
    nodes.observe(running("a1", "a", "n1"))
    nodes.observe(running("b1", "b", "n1"))
    nodes.observe(running("b2", "b", "n2"))
    found = [[node.id for node in pool.lightest(5, nodes.copies(("a", False)), level, ())] for level in (0, 1, 2)]
    assert found == [["n3", "n2"], ["n0", "n1"], []]
    assert [node.id for node in pool.lightest(5, nodes.copies(("a", False)), 1, {nodes.get("n0")})] == ["n1"]


def test_changed_node_affects_only_tasks_that_fit_on_it():
    nodes = index("n")
    big = Requirements(memory_bytes=1 << 40)
    nodes.pool(ANY)
    nodes.pool(big)
    nodes.drain_changes()
    task = running("t", "a", "n", memory=1 << 30)
    nodes.observe(task)
    assert not nodes.drain_changes()
    nodes.forget(task)
    changes = nodes.drain_changes()
    assert changes.affects("n")
    assert not changes.affects("other")
    assert not changes.affects(big), "the freed memory is not enough for these requirements"
    assert changes.affects(Requirements(nano_cpus=1)), "requirements without a pool are affected by any change"


def test_only_the_most_recently_used_pools_are_kept():
    nodes = index("n")
    first = nodes.pool(ANY)
    for number in range(MAX_POOLS - 1):
        nodes.pool(Requirements(memory_bytes=number + 1))
    assert nodes.pool(ANY) is first
    nodes.pool(Requirements(memory_bytes=1 << 20))
    assert nodes.pool(ANY) is first
    assert nodes.pool(Requirements(memory_bytes=1)) is not None
    kept = nodes.pool(Requirements(memory_bytes=MAX_POOLS - 1))
    assert nodes.pool(Requirements(memory_bytes=MAX_POOLS - 1)) is kept
