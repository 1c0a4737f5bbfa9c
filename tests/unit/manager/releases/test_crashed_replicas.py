"""A deployment starts the replicas that their restart policy has left off, and no others."""

from dataclasses import replace

import pytest

from core.model import RestartCondition, RestartPolicy, ServiceMode, TaskState
from core.settings import ready
from core.settings.releases import State
from core.settings.sidecars import SIDECAR_OF
from manager.diagnosis import of_service
from manager.state.store import slot_of
from tests.support.memory.releases import server
from tests.support.memory.site import app
from tests.support.memory.site_specs import with_task
from tests.support.memory.stalling import three_nodes

NEVER = RestartPolicy(RestartCondition.NONE)
SAFE = {ready.START_PERIOD: "5m"}


def web(replicas=3, image="web:1", restart=NEVER, **fields):
    return with_task(app("web", image, replicas, labels=SAFE, **fields), restart=restart)


def crash(site, name="web"):
    """Let the service's newest task fail, and return it."""
    task = max(map(site.task, site.wanted(name)), key=lambda task: task.meta.created_at)
    site.report(task.id, TaskState.FAILED, 1)
    site.run(10)
    return task


def with_crash(*specs):
    site = three_nodes()
    site.deploy(*specs)
    return site, crash(site, specs[-1].name)


@pytest.mark.parametrize("spec", [web(), web(None, mode=ServiceMode.GLOBAL)], ids=["replicated", "global"])
def test_deployment_starts_a_crashed_replica_beside_a_running_one(spec):
    site, crashed = with_crash(spec)
    healthy = set(site.serving("web"))
    release = site.deploy(spec)
    assert release.state == State.SUCCEEDED
    assert healthy < set(site.serving("web"))
    (new,) = set(site.serving("web")) - healthy
    assert slot_of(site.task(new)) == slot_of(crashed)
    assert (release.services[0].plan.method, release.services[0].plan.refilled) == ("", 1)
    assert not any(item.is_problem for item in of_service(site.store, site.named("web"), site.now))
    assert site.send(spec).release is None


def test_crashed_sidecar_starts_beside_its_running_main_task():
    main = replace(web(), name="shop_web")
    proxy = with_task(server("proxy", "proxy:1", update=None, labels={SIDECAR_OF: "web", **SAFE}), restart=NEVER)
    site, _ = with_crash(main, proxy)
    mains = site.serving("shop_web")
    assert site.deploy(main, proxy).state == State.SUCCEEDED
    assert site.serving("shop_web") == mains
    assert sorted(site.task(task_id).main.id for task_id in site.serving("proxy")) == sorted(mains)


@pytest.mark.parametrize(("replicas", "refilled"), [(2, 0), (4, 1)])
def test_scaling_beside_a_crashed_replica_keeps_the_running_ones(replicas, refilled):
    site, _ = with_crash(web())
    healthy = set(site.serving("web"))
    release = site.deploy(web(replicas))
    assert healthy <= set(site.serving("web"))
    assert (release.state, release.services[0].plan.refilled) == (State.SUCCEEDED, refilled)
    assert len(site.serving("web")) == replicas


def test_new_version_also_fills_the_slot_of_a_crashed_replica():
    site, _ = with_crash(web())
    assert site.deploy(web(image="web:2")).state == State.SUCCEEDED
    assert site.running_images("web") == ["web:2"] * 3


def test_second_crash_fails_the_release_and_spares_the_running_replicas():
    site, _ = with_crash(web())
    healthy = site.serving("web")
    site.send(web())
    site.run(8)
    crash(site)
    assert site.finish(2).state == State.FAILED
    assert site.serving("web") == healthy
    assert site.deploy(web()).state == State.SUCCEEDED
    assert set(healthy) < set(site.serving("web"))


def test_started_replica_gets_all_its_attempts_again():
    spec = web(1, restart=RestartPolicy(RestartCondition.ON_FAILURE, max_attempts=1))
    site, _ = with_crash(spec)
    crash(site)
    assert site.deploy(spec).state == State.SUCCEEDED
    crash(site)
    assert site.serving("web")
    crash(site)
    assert not site.serving("web")


def test_replica_of_a_lost_node_starts_together_with_a_crashed_one():
    site, _ = with_crash(web())
    lost, healthy = site.serving("web")
    site.stall(site.task(lost).node_id)
    site.run(400)
    assert site.deploy(web()).state == State.SUCCEEDED
    assert healthy in site.wanted("web")
    assert len(site.wanted("web")) == 3


def test_global_service_needs_no_task_on_a_node_that_is_down():
    spec = web(None, mode=ServiceMode.GLOBAL)
    site, crashed = with_crash(spec)
    site.stall(crashed.node_id)
    assert site.send(spec).release is None
