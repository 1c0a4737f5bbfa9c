"""The plan counts measured memory, and the tasks go where it has found some."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.errors import Unavailable
from core.model import Availability, NodeSpec, Release, ServiceMode, ServiceSpec, TaskState
from core.settings.releases import ACTIVE, Method, State
from manager.scheduler.memory import MemoryUse
from manager.server import measuring
from proto.streams_pb2 import StreamFrame
from proto.usage_pb2 import NodeUsage, TaskUsage, UsageReport
from tests.support.memory.releases import SAFE_UPDATE, methods_of, plans_of, release_of, request_for, submit
from tests.support.memory.site import Site, app
from tests.support.memory.stalling import three_nodes

GIB = 1 << 30
NODES = ("node-0", "node-1", "node-2")


def running_on_nodes(site: Site) -> list[int]:
    return [sum(task.status.state is TaskState.RUNNING for task in site.store.tasks_of_node(node)) for node in NODES]


def send(site: Site, spare: tuple[int, ...], *specs: ServiceSpec, held: int = GIB, **options) -> Release:
    """Submit a release while each node has memory for its number of `spare` tasks. Single replicas start first."""
    available = {node: count * GIB + GIB // 2 for node, count in zip(NODES, spare, strict=False)}
    memory = MemoryUse(available, {task.id: held for task in site.store.tasks()})
    options = {"may_stop_first": tuple(spec.name for spec in specs if spec.replicas != 1), **options}
    return submit(site, request_for(*specs, **options), memory).release


def deploy_again(spare: tuple[int, ...], names=("web",), **fields) -> Release:
    """Return the second release. It must succeed within the memory, also with a new leader and slow stops."""
    site = three_nodes()
    site.deploy(*(app(name, "x:1", **fields) for name in names))
    places = [used + free for used, free in zip(running_on_nodes(site), spare, strict=True)]
    send(site, spare, *(app(name, "x:2", **fields) for name in names))
    site.change_leader()
    old = {task.id for task in site.store.tasks() if task.spec.container.image == "x:1"}
    for second in range(200):
        site.keeps_running = old if second % 5 else set()
        site.run(1)
        assert all(used <= most for used, most in zip(running_on_nodes(site), places, strict=True))
        if release_of(site, 2).state not in ACTIVE:
            break
    assert release_of(site, 2).state == State.SUCCEEDED
    return release_of(site, 2)


@pytest.mark.parametrize("spare", [(1, 0, 0), (0, 1, 0), (0, 0, 1)])
def test_switch_uses_the_node_that_has_the_memory(spare):
    assert methods_of(deploy_again(spare)) == {"web": Method.SWITCH}


@pytest.mark.parametrize("spare", [(1, 0, 0), (0, 0, 1)])
@pytest.mark.parametrize("parallelism", [0, 1])
def test_tasks_take_turns_with_memory_for_one_more(spare, parallelism: int):
    plan = plans_of(deploy_again(spare, replicas=4, update=replace(SAFE_UPDATE, parallelism=parallelism)))["web"]
    assert plan.method == Method.BATCHES
    assert plan.why.startswith("its tasks use 4GiB of memory")


@pytest.mark.parametrize("replicas", [1, 2, 3])
def test_services_take_turns_with_memory_for_one_more(replicas: int):
    plans = plans_of(deploy_again((0, 1, 0), names=("api", "web"), replicas=replicas))
    assert (plans["api"].method, plans["web"].follows) == (Method.BATCHES, ("api",))
    assert not any(plan.has_outage for plan in plans.values())


@pytest.mark.parametrize("parallelism", [0, 1])
def test_service_stops_first_without_memory_for_one_more(parallelism: int):
    plan = plans_of(deploy_again((0, 0, 0), replicas=2, update=replace(SAFE_UPDATE, parallelism=parallelism)))["web"]
    assert (plan.method, plan.has_outage) == (Method.STOP_FIRST, parallelism == 0)


def test_global_service_needs_memory_on_each_node():
    assert methods_of(deploy_again((1, 1, 1), replicas=None, mode=ServiceMode.GLOBAL)) == {"web": Method.BATCHES}
    assert methods_of(deploy_again((9, 9, 0), replicas=None, mode=ServiceMode.GLOBAL)) == {"web": Method.STOP_FIRST}


@pytest.fixture
def site() -> Site:
    site = three_nodes()
    site.deploy(app("web", "web:1"))
    return site


@pytest.mark.parametrize("before", [1, 2])
def test_added_replicas_without_memory_wait_until_the_old_tasks_have_ended(before: int):
    site = three_nodes()
    site.deploy(app("web", "web:1", before))
    old = set(site.serving("web"))
    plan = plans_of(send(site, (0, 0, 0), app("web", "web:2", 4)))["web"]
    assert "no suitable node has more than 512MiB" in plan.why
    site.keeps_running = old
    site.run(5)
    assert site.running_images("web") == ["web:1"] * before
    site.keeps_running = set()
    assert site.finish(2).state == State.SUCCEEDED
    assert site.running_images("web") == ["web:2"] * 4


def test_demanded_start_first_is_tried(site: Site):
    plan = plans_of(send(site, (0, 0, 0), app("web", "web:2"), may_stop_first=()))["web"]
    assert (plan.may_lack_memory, plan.has_outage, plan.unplaceable) == (True, False, "")
    assert site.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize(("spare", "held"), [((0, 0), GIB), ((0, 0, 0), 0)], ids=["node", "task"])
def test_missing_reading_causes_no_outage(site: Site, spare, held: int):
    assert methods_of(send(site, spare, app("web", "web:2"), held=held)) == {"web": Method.SWITCH}


def test_task_starts_although_its_planned_node_is_gone(site: Site):
    send(site, (0, 0, 1), app("web", "web:2"))
    site.change_node("node-2", spec=NodeSpec(availability=Availability.DRAIN))
    assert site.finish(2).state == State.SUCCEEDED


def test_crashed_old_task_stays_off_while_memory_is_short(site: Site):
    (old,) = site.serving("web")
    send(site, (0, 0, 1), app("web", "web:2"))
    site.run(3)
    site.report(old, TaskState.FAILED, 1)
    site.run(10)
    assert site.running_images("web") == ["web:2"]


async def test_measurement_leaves_out_nodes_that_fail_or_hang(site: Site, monkeypatch):
    async def frames():
        report = UsageReport(node=NodeUsage(memory=7, total_memory=10), tasks=[TaskUsage(id="a", held_memory=5)])
        yield StreamFrame(usage=report)

    @asynccontextmanager
    async def open_stream(node_id, request):
        if node_id == "node-1":
            raise Unavailable("no session")
        if node_id == "node-2":
            await asyncio.Event().wait()
        yield frames()

    monkeypatch.setattr(measuring, "TIMEOUT", 0.01)
    assert await measuring.measure_memory(site.store, open_stream, "shop") == MemoryUse({"node-0": 3}, {"a": 5})
