"""The plan of a release, and that the release follows it."""

from dataclasses import replace

import pytest

from core.model import Availability, NodeSpec, Placement, ServiceMode
from core.model.releases import UpdatePlan
from core.settings import updates
from core.settings.releases import Method, State
from core.settings.sidecars import SIDECAR_OF
from tests.support.memory.releases import SAFE_UPDATE, methods_of, migration, plans_of, release_of, server
from tests.support.memory.site import app
from tests.support.memory.site_specs import ONE_AT_A_TIME, reserving, web, with_task
from tests.support.memory.stalling import seconds_while, three_nodes


def second_release(stack, **options):
    """Return a cluster of three nodes with four CPUs each, and the release from `stack(1)` to `stack(2)`."""
    site = three_nodes()
    site.deploy(*stack(1))
    return site, site.send(*stack(2), **options).release


@pytest.mark.parametrize(
    ("fields", "method", "key", "has_outage"),
    [
        ({}, Method.SWITCH, updates.SWITCH, False),
        ({"labels": {updates.SWITCH: "false"}}, Method.BATCHES, updates.SWITCH, False),
        ({"replicas": 21}, Method.BATCHES, "deploy.replicas", False),
        ({"replicas": None, "mode": ServiceMode.GLOBAL}, Method.BATCHES, "deploy.mode", False),
        ({"update": replace(SAFE_UPDATE, max_failure_ratio=0.5)}, Method.BATCHES, "max_failure_ratio", False),
        ({"update": ONE_AT_A_TIME, "labels": {updates.SWITCH: "false"}}, Method.STOP_FIRST, "order", True),
        (
            {"update": ONE_AT_A_TIME, "labels": {updates.SWITCH: "false"}, "replicas": 2},
            Method.STOP_FIRST,
            "order",
            False,
        ),
    ],
)
def test_settings_choose_the_method(fields, method: Method, key: str, has_outage: bool):
    site, release = second_release(lambda version: [app("web", f"web:{version}", **fields)])
    plan = plans_of(release)["web"]
    assert (plan.method, plan.has_outage, plan.unplaceable) == (method, has_outage, "")
    assert plan.key.endswith(key)
    assert (site.named("web").trial is not None) == (method is Method.SWITCH)


def test_scaling_has_no_method_and_the_policy_swarm_no_plan():
    site, release = second_release(lambda version: [web("web:1", version)])
    assert plans_of(release)["web"] == UpdatePlan()
    assert plans_of(site.send(web("web:3"), is_safe=False).release)["web"] is None


def test_changed_sidecar_gives_its_main_service_a_plan():
    def stack(version):
        return app("shop_web", "web:1"), server("proxy", f"proxy:{version}", update=None, labels={SIDECAR_OF: "web"})

    assert methods_of(second_release(stack)[1]) == {"shop_web": Method.BATCHES, "proxy": Method.BATCHES}


def test_task_that_no_node_could_run_is_named():
    site = three_nodes()
    mistyped = with_task(web("web:1"), placement=Placement(constraints=("node.labels.dsik==ssd",)))
    plans = plans_of(site.send(mistyped, reserving(app("api", "api:1", 4), 3), app("other", "other:1")).release)
    assert plans["web"].unplaceable.endswith("no node meets node.labels.dsik==ssd")
    assert plans["api"].unplaceable == "no node has room for a new task of api"
    assert plans["other"].unplaceable == ""


def test_services_that_fit_twice_switch_together():
    _, release = second_release(lambda version: [reserving(app(name, f"x:{version}"), 2) for name in ("api", "web")])
    assert [(plan.method, plan.follows) for plan in plans_of(release).values()] == [(Method.SWITCH, ())] * 2


def test_large_task_gets_the_free_room_before_it_is_divided():
    site = three_nodes()
    here = Placement(constraints=("node.id==node-0",))
    site.create(replace(with_task(reserving(server("other", "other:1"), 2), placement=here), labels={}))
    site.change_node("node-1", spec=NodeSpec(availability=Availability.PAUSE))
    site.change_node("node-2", spec=NodeSpec(availability=Availability.PAUSE))
    site.deploy(reserving(app("api", "api:1"), 2))
    site.change_node("node-1", spec=NodeSpec())
    site.change_node("node-2", spec=NodeSpec())
    site.deploy(reserving(app("api", "api:1"), 2), reserving(app("web", "web:1"), 4))
    release = site.send(reserving(app("api", "api:2"), 2), reserving(app("web", "slow:5"), 4)).release
    assert methods_of(release) == {"web": Method.BATCHES, "api": Method.SWITCH}
    assert plans_of(release)["api"].follows == ("web",)
    assert site.images()["api"] == "api:1"
    assert methods_of(site.finish(3)) == methods_of(release)
    assert release_of(site, 3).state == State.SUCCEEDED


def full(version: int, image: str = "web"):
    return reserving(web(f"{image}:{version}", 1), 4), reserving(server("db", "db:1", 2), 4)


@pytest.mark.parametrize(("image", "state"), [("web", State.SUCCEEDED), ("fails", State.REVERTED)])
def test_service_without_room_for_one_more_task_stops_first(image: str, state: State):
    site = three_nodes()
    site.deploy(*full(1))
    release = site.deploy(*full(2, image), may_stop_first=("web",))
    plan = plans_of(release)["web"]
    assert (release.state, plan.method, plan.has_outage) == (state, Method.STOP_FIRST, True)
    assert site.deploy(is_restart=True, restarted=("web",)).state == State.SUCCEEDED


def test_demanded_start_first_is_kept_without_room():
    site, release = second_release(full)
    assert plans_of(release)["web"].unplaceable
    site.run(30)
    assert site.of_route() == ["web:1"]


def test_silent_node_does_not_change_the_plan():
    site = three_nodes()
    site.deploy(reserving(app("web", "web:1", 2), 4))
    site.stall(next(node.id for node in site.store.nodes() if not list(site.store.tasks_of_node(node.id))))
    release = site.send(reserving(app("web", "web:2", 2), 4), may_stop_first=("web",)).release
    assert methods_of(release) == {"web": Method.BATCHES}


def test_switches_continue_in_batches_if_their_room_is_taken_after_the_plan():
    def stack(version):
        servers = [reserving(app(name, f"x:{version}", after="migrate"), 2) for name in ("api", "web")]
        return migration(f"m:{version}"), *servers

    site, release = second_release(stack)
    assert methods_of(release)["api"] == methods_of(release)["web"] == Method.SWITCH
    site.create(replace(reserving(server("other", "other:1", 3), 2), labels={}))
    assert seconds_while(site, lambda: not (site.of_name("api") and site.of_name("web"))) == 0
    assert release_of(site, 2).state == State.SUCCEEDED
    assert Method.BATCHES in methods_of(release_of(site, 2)).values()
