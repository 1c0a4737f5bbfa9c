"""The backoff of failed tasks. The ids in the test names refer to docs/internals/swarm-behaviour.md."""

import re
from dataclasses import replace
from itertools import pairwise

import pytest

from core.clock import SECOND
from core.model import (
    FailureAction,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Service,
    ServiceMode,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateOrder,
)
from core.settings.sidecars import SIDECAR_OF
from manager.diagnosis import Code, of_service
from manager.diagnosis.tasks import of_task
from manager.rules.tasks import is_live
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node


def reject_for(cluster: SmallCluster, service: Service, seconds: int) -> list[int]:
    """Let all nodes reject the image `missing`. Return the seconds between the rejections."""
    times = []
    for second in range(seconds):
        for task in filter(is_live, cluster.tasks(service.id)):
            if task.spec.container.image == "missing":
                status = TaskStatus(cluster.now, TaskState.REJECTED, err="no such image")
                cluster.report_status(task.node_id, task.id, status)
                times.append(second)
        cluster.wait(1)
    return [after - before for before, after in pairwise(times)]


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL, ServiceMode.REPLICATED_JOB])
def test_RST_10_delay_doubles_up_to_a_minute(mode: ServiceMode):
    cluster = SmallCluster(nodes=1, history=1)
    web = cluster.create(spec(1 if mode is ServiceMode.REPLICATED else None, mode=mode, image="missing"))
    assert reject_for(cluster, web, 200)[1:] == [4, 5, 8, 16, 32, 60, 60]
    cluster.change_leader()
    assert reject_for(cluster, web, 130) == [60]


@pytest.mark.parametrize(("delay", "gaps"), [(0, [1, 4, 8, 16, 32, 60]), (40, [39, 40, 40])])
def test_RST_10_restart_delay_is_the_minimum(delay: int, gaps: list[int]):
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(image="missing", restart=RestartPolicy(delay=delay * SECOND)))
    assert reject_for(cluster, web, 130)[1:] == gaps


def test_RST_10_each_node_has_a_try_before_the_backoff():
    cluster = SmallCluster(nodes=9, history=-1)
    web = cluster.create(spec(image="missing"))
    assert max(reject_for(cluster, web, 38)) == 5
    assert len({task.node_id for task in cluster.tasks(web.id)}) == len(cluster.tasks(web.id)) == 9


def test_RST_10_accepted_task_starts_after_the_restart_delay_and_resets_the_backoff():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(image="missing"))
    reject_for(cluster, web, 150)
    cluster.put_node(make_node("new"))
    while not cluster.live(web.id):
        cluster.wait(1)
    cluster.wait(5)
    (task,) = cluster.live(web.id)
    assert (task.node_id, task.desired_state) == ("new", TaskState.RUNNING)
    cluster.report(task.id, TaskState.RUNNING)
    cluster.report(task.id, TaskState.FAILED, 1)
    assert reject_for(cluster, web, 16) == [5, 5, 5]


def test_RST_10_new_spec_ends_the_backoff():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(image="missing"))
    reject_for(cluster, web, 140)
    assert not cluster.live(web.id)
    task = replace(web.spec.task, container=replace(web.spec.task.container, env=("A=1",)))
    cluster.update(web.id, replace(web.spec, task=task))
    (new,) = cluster.live(web.id)
    assert new.failures is None


def test_RST_10_start_first_update_that_continues_backs_off():
    cluster = SmallCluster(nodes=1)
    update = UpdateConfig(order=UpdateOrder.START_FIRST, failure_action=FailureAction.CONTINUE)
    web = cluster.create(replace(spec(), update=update))
    cluster.run_agents()
    cluster.update(web.id, replace(spec(image="missing"), update=update))
    assert reject_for(cluster, web, 200)[-3:] == [32, 60, 60]
    assert len(cluster.running(web.id)) == 1


def test_RST_10_rejected_sidecar_backs_off():
    cluster = SmallCluster(nodes=2)
    cluster.create(spec())
    sidecar = cluster.create(replace(spec(None, name="logs", image="missing"), labels={SIDECAR_OF: "web"}))
    for _ in range(20):
        for task in cluster.tasks(cluster.named("web").id):
            cluster.report(task.id, min(task.desired_state, TaskState.SHUTDOWN))
        cluster.wait(0.1)
    assert reject_for(cluster, sidecar, 200)[-3:] == [32, 60, 60]


def test_RST_04_limited_attempts_have_no_backoff():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(image="missing", restart=RestartPolicy(max_attempts=6, window=60 * SECOND)))
    assert reject_for(cluster, web, 100)[2:] == [5, 5, 5, 5]


def test_findings_name_the_wait():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(image="missing"))
    reject_for(cluster, web, 76)
    wait = "no such image; after repeated rejections, the next try waits for 50s, or for an update of the service"
    (problem,) = (item for item in of_service(cluster.store, web, cluster.now) if item.is_problem)
    assert problem.code is Code.FAILURES
    assert problem.message.endswith(wait)
    assert of_task(cluster.store, cluster.tasks(web.id)[-1], cluster.now)[0].message == wait


def evict(cluster: SmallCluster, service: Service, run_seconds: int = 20) -> None:
    cluster.wait(run_seconds)
    (task,) = filter(is_live, cluster.tasks(service.id))
    status = TaskStatus(cluster.now, TaskState.FAILED, err="(OOM)", started_at=cluster.now - run_seconds * SECOND)
    cluster.report_status(task.node_id, task.id, replace(status, evicted_memory=1 << 30))


def backoff_after_eviction(cluster: SmallCluster, service: Service, run_seconds: int = 20) -> int:
    evict(cluster, service, run_seconds)
    seconds = 0
    while not any(map(is_live, cluster.tasks(service.id))):
        cluster.wait(5)
        seconds += 5
    cluster.wait(5)
    return seconds


def test_task_that_keeps_taking_its_nodes_memory_backs_off_until_it_runs_for_ten_minutes():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec())
    assert [backoff_after_eviction(cluster, web) for _ in range(8)] == [0, 15, 30, 60, 120, 240, 300, 300]
    assert backoff_after_eviction(cluster, web, 600) == 0


def test_findings_name_an_eviction_and_its_backoff_also_for_a_task_with_a_limit():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(resources=ResourceRequirements(limits=Resources(memory_bytes=2 << 30))))
    backoff_after_eviction(cluster, web)
    evict(cluster, web)
    found = {item.code: item.message for item in of_service(cluster.store, web, cluster.now)}
    assert re.fullmatch(r"\S+ ran out of memory, and ended web.1 on \S+, which used 1GiB", found[Code.OUT_OF_MEMORY])
    assert "after repeated lack of memory, the next try waits for 15s" in found[Code.FAILURES]
