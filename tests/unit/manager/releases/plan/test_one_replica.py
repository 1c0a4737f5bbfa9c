"""A service with one replica never runs twice, unless its file has an order, or its node has failed."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Availability, ServiceSpec, Task, TaskState
from core.settings import autoscale
from core.settings.releases import Method, State
from manager.releases.steps import cancel_release
from manager.rules.releases import newest_release
from tests.support.memory.clock_steps import step_clock
from tests.support.memory.releases import SAFE_UPDATE
from tests.support.memory.site import Site, app
from tests.support.memory.stalling import Stalling

NO_ORDER = {"may_stop_first": ("web",)}


def web(image: str, replicas: int = 1, **fields) -> ServiceSpec:
    return app("web", image, replicas, host="shop.test", rollback=SAFE_UPDATE, **fields)


def started(site: Site) -> list[Task]:
    tasks = site.store.tasks_of_service(site.named("web").id)
    return [task for task in tasks if TaskState.STARTING <= task.status.state <= TaskState.RUNNING]


def deployed(image: str = "slow:2", **options) -> Site:
    site = Site()
    site.deploy(web(image), **options)
    return site


def update(site: Site) -> None:
    site.send(web("slow:3"), may_stop_first=newest_release(site.store, "shop").options.may_stop_first)


def force_update(site: Site) -> None:
    service = site.named("web")
    site.update(service.id, replace(service.spec, task=replace(service.spec.task, force_update=1)))


def drain(site: Site) -> None:
    node = site.node(started(site)[0].node_id)
    site.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))


def drain_after_deployment_of_other_files(site: Site) -> None:
    site.deploy(app("other", "other:1"), prune=False)
    drain(site)


def most_at_once(site: Site, seconds: int = 15) -> int:
    counts = []
    for _ in range(seconds):
        counts.append(len(started(site)))
        site.run(1)
    return max(counts)


@pytest.mark.parametrize("change", [update, force_update, drain, drain_after_deployment_of_other_files])
@pytest.mark.parametrize(("options", "most"), [(NO_ORDER, 1), ({}, 2)], ids=["default", "start-first"])
def test_replica_runs_twice_only_with_an_order(change: Callable[[Site], None], options: dict, most: int):
    site = deployed(**options)
    (old,) = started(site)
    change(site)
    assert most_at_once(site, 40) == most
    (new,) = started(site)
    assert new.id != old.id


def test_revert_waits_for_the_end_of_the_failed_version():
    site = deployed(**NO_ORDER)
    update(site)
    site.run(10)
    site.keeps_running = {started(site)[0].id}
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    assert most_at_once(site, 5) == 1
    site.keeps_running = set()
    assert site.finish(2).state == State.REVERTED
    assert site.running_images("web") == ["slow:2"]


@pytest.mark.parametrize(
    ("fields", "method"),
    [
        ({}, Method.STOP_FIRST),
        ({"replicas": 2}, Method.SWITCH),
        ({"labels": {autoscale.LABEL: "1-3", f"{autoscale.LABEL}.cpu": "1"}}, Method.SWITCH),
    ],
    ids=["one", "two", "autoscaled"],
)
def test_several_replicas_get_a_switch(fields: dict, method: Method):
    site = Site()
    site.deploy(web("web:1", **fields), **NO_ORDER)
    assert site.send(web("web:2", **fields), **NO_ORDER).release.services[0].plan.method == method


def test_replacement_starts_beside_the_task_of_a_silent_node():
    site = Stalling()
    site.deploy(web("slow:2"), **NO_ORDER)
    site.stall(started(site)[0].node_id)
    assert most_at_once(site, 5) == 2


def test_replica_does_not_run_twice_because_the_clock_of_the_leader_is_ahead():
    days = 24 * 3600
    site = Stalling()
    site.deploy(web("slow:2"), **NO_ORDER)
    (task,) = started(site)
    site.change_node(task.node_id, certificate_expires_at=site.now + 50 * days * SECOND)
    step_clock(site, 80 * days)
    site.stall(task.node_id)
    assert most_at_once(site, 30) == 1
    step_clock(site, -80 * days)
    assert most_at_once(site, 2) == 1
    site.resume(task.node_id)
    assert site.wanted("web") == [task.id]
