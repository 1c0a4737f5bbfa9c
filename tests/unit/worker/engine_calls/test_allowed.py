"""The calls that managers forward to other nodes, and the search for the task that a call names."""

from dataclasses import replace

import pytest

from core.errors import PermissionDenied
from core.model import ContainerStatus, NodeDescription, NodeState, ServiceMode, Task, TaskState, TaskStatus
from proto.streams_pb2 import EngineCall
from pyswarm.daemon.task_lookup import find_task, is_exact
from tests.support.memory.small_cluster import SmallCluster, spec
from worker.engine_calls.allowed import Call, parse_call, path_of

EXEC = "0123456789abcdef" * 4


@pytest.mark.parametrize(
    ("method", "path", "call"),
    [
        ("GET", "/containers/web.1/top?ps_args=aux", Call("GET", "web.1", "top", "ps_args=aux")),
        ("POST", f"/exec/{EXEC}/start", Call("POST", EXEC, "start", is_exec=True)),
        ("POST", "/containers/web.1/top", None),
        ("POST", "/containers/web.1/stop", None),
        ("DELETE", "/containers/web.1", None),
        ("GET", "/containers/json", None),
        ("POST", "/exec/../start", None),
    ],
)
def test_only_listed_calls_are_passed_on(method: str, path: str, call: Call | None) -> None:
    assert parse_call(method, path) == call


def test_node_accepts_only_listed_calls() -> None:
    assert path_of(EngineCall(method="GET", action="top", query="a=b"), "c") == "/containers/c/top?a=b"
    assert path_of(EngineCall(method="POST", action="start", exec_id=EXEC), "c") == f"/exec/{EXEC}/start"
    for refused in (
        EngineCall(method="POST", action="stop"),
        EngineCall(method="GET", action="json/../../images/json"),
        EngineCall(method="POST", action="start", exec_id="../containers/c"),
    ):
        with pytest.raises(PermissionDenied):
            path_of(refused, "c")


@pytest.fixture
def cluster() -> SmallCluster:
    cluster = SmallCluster(nodes=2)
    cluster.create(spec(2, name="web"))
    cluster.create(spec(None, name="agent", mode=ServiceMode.GLOBAL))
    cluster.run_agents()
    for number, task in enumerate(list(cluster.store.tasks())):
        status = replace(task.status, container=ContainerStatus(f"{number}{'ab' * 31}c"))
        cluster.write(lambda tx, task=task, status=status: tx.update(replace(task, status=status)))
    return cluster


def test_task_is_found_by_its_name_id_container_or_slot(cluster: SmallCluster) -> None:
    task = next(task for task in cluster.store.tasks() if task.name.startswith("web.2."))
    container = task.status.container.container_id
    for ref in (task.name, task.id, container, container[:12], "web.2"):
        assert find_task(cluster.store, ref) == task, ref
    assert [is_exact(task, ref) for ref in (task.name, container, "web.2", container[:12])] == [
        True,
        True,
        False,
        False,
    ]


def test_task_of_a_global_service_is_found_by_its_node(cluster: SmallCluster) -> None:
    for node in list(cluster.store.nodes()):
        cluster.put_node(replace(node, description=NodeDescription(hostname=f"{node.id}.example.com")))
        for ref in (f"agent.{node.id}", f"agent.{node.id}.example.com"):
            found = find_task(cluster.store, ref)
            assert found is not None
            assert found.node_id == node.id


def test_slot_means_the_replacement_when_its_former_node_is_lost(cluster: SmallCluster) -> None:
    lost = find_task(cluster.store, "web.2")
    assert lost is not None
    node = cluster.node(lost.node_id)
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    cluster.wait(10)
    assert find_task(cluster.store, "web.2") == cluster.task(lost.id), "the replacement must run before it is found"
    cluster.run_agents(without=[node.id])
    assert cluster.task(lost.id).status.state is TaskState.RUNNING
    found = find_task(cluster.store, "web.2")
    assert found is not None
    assert found.node_id != node.id


@pytest.mark.parametrize("ref", ["web", "web.3", "web.", "nothing", "00", "a" * 64, "web.1.x"])
def test_unknown_or_ambiguous_reference_finds_no_task(cluster: SmallCluster, ref: str) -> None:
    assert find_task(cluster.store, ref) is None


def test_ended_task_without_a_container_is_not_found(cluster: SmallCluster) -> None:
    task = Task(id="t" * 25, service_name="old", slot=1, status=TaskStatus(state=TaskState.REJECTED))
    cluster.write(lambda tx: tx.create(task))
    assert find_task(cluster.store, task.name) is None
