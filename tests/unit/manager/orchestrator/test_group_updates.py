"""Rolling updates of services with sidecars."""

from dataclasses import replace

import pytest

from core.model import FailureAction, ServiceMode, TaskState, UpdateConfig, UpdateOrder, UpdateState
from tests.support.memory.groups import GroupCluster, sidecar
from tests.support.memory.small_cluster import spec

ORDERS = pytest.mark.parametrize("order", UpdateOrder)
NEW_LEADERS = pytest.mark.parametrize("new_leaders", [False, True])


def deployed(order=UpdateOrder.STOP_FIRST, action=FailureAction.ROLLBACK) -> GroupCluster:
    cluster = GroupCluster(3)
    config = UpdateConfig(order=order, failure_action=action)
    cluster.create(sidecar(image="proxy:1"))
    cluster.create(replace(spec(3, image="web:1"), update=config, rollback=UpdateConfig(order=order)))
    cluster.run(5)
    return cluster


@ORDERS
@NEW_LEADERS
@pytest.mark.parametrize("name", ["web", "proxy"])
def test_a_new_image_of_any_member_replaces_whole_groups_one_at_a_time(order, new_leaders, name):
    cluster = deployed(order)
    before = cluster.live_ids()
    cluster.set_image(name, "new")
    cluster.run(20, new_leaders=new_leaders)
    assert cluster.images(name) == ["new"] * 3
    assert not before & cluster.live_ids()
    assert len(list(cluster.store.tasks())) == 12
    assert cluster.fewest_serving == (3 if order is UpdateOrder.START_FIRST else 2)
    assert cluster.state("web") is cluster.state(name) is UpdateState.COMPLETED


@ORDERS
@NEW_LEADERS
def test_a_broken_sidecar_stops_after_one_slot_and_both_services_are_rolled_back(order, new_leaders):
    cluster = deployed(order)
    before = cluster.live_ids()
    cluster.set_image("web", "web:2")
    cluster.set_image("proxy", "broken")
    cluster.run(30, new_leaders=new_leaders)
    assert (cluster.images("web"), cluster.images("proxy")) == (["web:1"] * 3, ["proxy:1"] * 3)
    assert len(before & cluster.live_ids()) == (6 if order is UpdateOrder.START_FIRST else 4)
    assert cluster.fewest_serving == (3 if order is UpdateOrder.START_FIRST else 2)
    assert cluster.state("web") is cluster.state("proxy") is UpdateState.ROLLBACK_COMPLETED


@pytest.mark.parametrize(("good", "broken"), [("web", "proxy"), ("proxy", "web")])
def test_a_rollback_keeps_what_an_earlier_update_has_changed(good, broken):
    cluster = deployed()
    cluster.set_image(good, "new")
    cluster.run(20)
    cluster.set_image(broken, "broken")
    cluster.run(30)
    assert (cluster.images(good), cluster.images(broken)) == (["new"] * 3, [f"{broken}:1"] * 3)
    assert cluster.named(good).previous_spec is not None


def test_a_broken_main_image_also_reverts_the_sidecar_of_the_same_deployment():
    cluster = deployed()
    cluster.set_image("proxy", "proxy:2")
    cluster.set_image("web", "broken")
    cluster.run(30)
    assert (cluster.images("web"), cluster.images("proxy")) == (["web:1"] * 3, ["proxy:1"] * 3)


def test_a_sidecar_failure_counts_after_the_main_service_got_a_new_label():
    cluster = deployed()
    cluster.set_image("proxy", "broken")
    web = cluster.named("web")
    cluster.update(web.id, replace(web.spec, labels={"a": "b"}))
    cluster.run(30)
    assert cluster.images("proxy") == ["proxy:1"] * 3
    assert cluster.named("web").spec.labels == {"a": "b"}


def test_a_new_sidecar_replaces_the_groups_and_its_removal_does_not():
    cluster = deployed()
    before = cluster.live_ids()
    logs = cluster.create(sidecar("logs", shares="volumes"))
    cluster.run(20)
    assert len(cluster.images("logs")) == 3
    assert not before & cluster.live_ids()
    kept = cluster.live_ids() - {task.id for task in cluster.live(logs.id)}
    cluster.remove_service(logs.id)
    cluster.run(20)
    assert cluster.live_ids() == kept
    assert not cluster.tasks(logs.id)


def test_a_new_broken_sidecar_pauses_the_update_until_it_is_removed():
    cluster = deployed()
    logs = cluster.create(sidecar("logs", image="broken"))
    cluster.run(30)
    assert cluster.state("web") is cluster.state("logs") is UpdateState.PAUSED
    assert "the sidecar logs has no previous spec" in cluster.named("web").update_status.message
    assert len({task.slot for task in cluster.tasks(logs.id)}) == 1
    cluster.remove_service(logs.id)
    cluster.run(10)
    assert cluster.state("web") is UpdateState.UNKNOWN
    assert cluster.serving() == 3


@ORDERS
def test_a_paused_update_does_not_spread_and_ends_with_a_rollback_of_the_sidecar(order):
    cluster = deployed(order, FailureAction.PAUSE)
    cluster.set_image("proxy", "broken")
    cluster.run(10)
    proxy = cluster.named("proxy")
    cluster.report(next(task.id for task in cluster.running(proxy.id) if task.slot == 3), TaskState.FAILED)
    cluster.run(20)
    assert cluster.state("proxy") is UpdateState.PAUSED
    assert cluster.serving() == (3 if order is UpdateOrder.START_FIRST else 2)
    cluster.roll_back(proxy.id)
    cluster.run(20)
    assert cluster.images("proxy") == ["proxy:1"] * 3
    assert cluster.state("web") is cluster.state("proxy") is UpdateState.ROLLBACK_COMPLETED


def test_other_shares_replace_the_groups_but_other_labels_and_replicas_do_not():
    cluster = deployed()
    before, proxy = cluster.live_ids(), cluster.named("proxy")
    cluster.update(proxy.id, replace(proxy.spec, replicas=7, labels={**proxy.spec.labels, "a": "b"}))
    cluster.run(10)
    assert cluster.live_ids() == before
    cluster.update(proxy.id, sidecar(image="proxy:1", shares="network,pid"))
    cluster.run(20)
    assert [task.main.shares for task in cluster.live(proxy.id)] == [("network", "pid")] * 3


def test_the_update_of_a_sidecar_ends_when_its_main_service_is_removed():
    cluster = deployed()
    cluster.set_image("proxy", "new")
    cluster.remove_service(cluster.named("web").id)
    cluster.run(5)
    assert cluster.state("proxy") is UpdateState.UNKNOWN
    assert not list(cluster.store.tasks())


@NEW_LEADERS
@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_an_existing_service_becomes_a_sidecar_and_a_rollback_makes_it_independent(mode, new_leaders):
    cluster, is_global = GroupCluster(3), mode is ServiceMode.GLOBAL
    cluster.create(spec(None if is_global else 3, mode=mode))
    proxy = cluster.create(spec(None if is_global else 1, name="proxy", mode=mode))
    cluster.run(5)
    cluster.update(proxy.id, sidecar(base=proxy.spec))
    cluster.run(30, new_leaders=new_leaders)
    assert cluster.serving() == len(cluster.live(proxy.id)) == 3
    assert cluster.state("web") is cluster.state("proxy") is UpdateState.COMPLETED
    mains = cluster.live(cluster.named("web").id)
    cluster.roll_back(proxy.id)
    cluster.run(30, new_leaders=new_leaders)
    assert [task.main for task in cluster.live(proxy.id)] == [None] * (3 if is_global else 1)
    assert cluster.live(cluster.named("web").id) == mains
    assert cluster.state("proxy") is UpdateState.ROLLBACK_COMPLETED


def test_a_broken_service_that_becomes_a_sidecar_pauses_the_update_until_it_leaves():
    cluster = GroupCluster(3)
    cluster.create(replace(spec(3), update=UpdateConfig(failure_action=FailureAction.ROLLBACK)))
    proxy = cluster.create(spec(1, name="proxy"))
    cluster.run(5)
    cluster.update(proxy.id, sidecar(image="broken"))
    cluster.run(30)
    assert "not rolled back, because that would move proxy" in cluster.named("web").update_status.message
    cluster.roll_back(proxy.id)
    cluster.run(30)
    assert cluster.state("web") is not UpdateState.PAUSED
    assert [task.status.state for task in map(cluster.store.task, cluster.live_ids())] == [TaskState.RUNNING] * 4


def test_a_sidecar_that_ends_right_after_its_start_stops_the_update_after_one_slot():
    cluster = deployed(action=FailureAction.PAUSE)
    before = cluster.live_ids()
    cluster.set_image("proxy", "new")
    while not (new := [task for task in cluster.live(cluster.named("proxy").id) if _runs_new_image(task)]):
        cluster.run(1)
    cluster.report(new[0].id, TaskState.FAILED)
    cluster.wait(1)
    assert cluster.state("web") is UpdateState.PAUSED
    assert len(before & cluster.live_ids()) == 4


def _runs_new_image(task) -> bool:
    return task.status.state is TaskState.RUNNING and task.spec.container.image == "new"
