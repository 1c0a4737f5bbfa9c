"""Scarce room first gives each service one task."""

from dataclasses import replace

import pytest

from core.model import NodeState, ResourceRequirements, Resources, UpdateConfig, UpdateOrder
from core.settings.sidecars import SIDECAR_OF
from tests.support.memory.scheduling import Scheduling
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

ONE_CPU = ResourceRequirements(reservations=Resources(nano_cpus=10**9))


def counts(stage: Scheduling, services: str) -> list[int]:
    return [stage.where(name).total() for name in services]


@pytest.mark.parametrize("max_tasks", [1, 500])
@pytest.mark.parametrize("have_waited", [False, True])
@pytest.mark.parametrize("cpus", [(1, 1, 1), (0.9, 1, 1.1)])
def test_room_for_three_tasks_goes_to_three_services(max_tasks: int, have_waited: bool, cpus: tuple[float, ...]):
    stage = Scheduling(max_tasks)
    for name, size in zip("abc", cpus, strict=True):
        stage.waiting(name, 2, cpus=size)
    if have_waited:
        stage.run()
    stage.put(make_node("first", cpus=3))
    stage.run()
    assert counts(stage, "abc") == [1, 1, 1]
    stage.put(make_node("second", cpus=3))
    stage.run()
    assert [stage.where(name) for name in "abc"] == [{"first": 1, "second": 1}] * 3


def test_service_without_a_task_passes_one_that_has_waited_longer():
    stage = Scheduling()
    stage.put(make_node("first", cpus=1))
    stage.waiting("a", 2, cpus=1)
    stage.run()
    stage.waiting("b", cpus=1)
    stage.run()
    stage.put(make_node("second", cpus=1))
    stage.run()
    assert counts(stage, "ab") == [1, 1]


def test_first_task_that_fits_nowhere_holds_up_no_other():
    stage = Scheduling()
    stage.put(make_node("node", cpus=3))
    stage.waiting("a", cpus=4)
    stage.waiting("b", 3, cpus=1)
    stage.run()
    assert counts(stage, "ab") == [0, 3]


@pytest.mark.parametrize("has_sidecars", [False, True])
@pytest.mark.parametrize("order", UpdateOrder)
def test_node_that_returns_first_runs_a_task_of_each_service(order: UpdateOrder, has_sidecars: bool):
    cluster = SmallCluster()
    for name in ("first", "second"):
        cluster.put_node(make_node(name, cpus=3))
    services = []
    for name in "abc":
        if has_sidecars:
            cluster.create(replace(spec(name=f"{name}-proxy"), labels={SIDECAR_OF: name}))
        services.append(
            cluster.create(replace(spec(2, name=name, resources=ONE_CPU), update=UpdateConfig(order=order)))
        )
    cluster.run_agents()
    for name in ("first", "second"):
        cluster.miss_heartbeats(name)
    for _ in range(12):
        cluster.wait(5)
    cluster.put_node(make_node("third", cpus=3))
    cluster.wait(10)
    assert cluster.node("first").status.state is NodeState.DOWN
    placed = [task.service_id for task in cluster.store.tasks_of_node("third") if task.main is None]
    assert sorted(placed) == sorted(service.id for service in services)
