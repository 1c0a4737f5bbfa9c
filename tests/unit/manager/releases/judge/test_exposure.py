"""A route is judged for as long as its requests can reach unproved tasks, and a switch waits until it can be judged."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Availability, NodeSpec, Placement
from core.model.requests import RequestOutcome
from core.model.traffic import RoutingStatus
from core.settings import updates
from core.settings.releases import ACTIVE, Cause, State
from manager.releases.judge.release import Judge
from manager.rules.releases import has_same_settings
from tests.support.memory.releases import SAFE_UPDATE, migration, release_of, server
from tests.support.memory.site import app
from tests.support.memory.site_specs import ONE_AT_A_TIME, web, with_task
from tests.support.memory.stalling import three_nodes

OK, ERROR = RequestOutcome.SUCCESS, RequestOutcome.SERVER_ERROR
BATCHES = {"labels": {updates.SWITCH: "false"}}
CAREFUL = BATCHES | {"update": replace(SAFE_UPDATE, parallelism=1, delay=30 * SECOND)}
STOP_FIRST = BATCHES | {"update": ONE_AT_A_TIME}
ON_SSD = Placement(constraints=("node.labels.disk==ssd",))
FEW = 100
"""Ten seconds of failed requests. An ordinary switch to a broken version costs about 50."""

with_each_method = pytest.mark.parametrize("method", [{}, CAREFUL, STOP_FIRST], ids=["switch", "batches", "stop-first"])


def visited(*specs):
    site = three_nodes()
    site.deploy(*specs)
    for _ in range(20):
        site.request("web", 10)
    return site


def is_bad(image: str) -> bool:
    return image.startswith("bad:")


def failures_until_the_end(site, number: int, fails=is_bad) -> int:
    """Send ten requests a second, which fail on the route's tasks whose image `fails`."""
    failed = 0
    while release_of(site, number).state in ACTIVE:
        images = site.of_route()
        errors = round(10 * sum(map(fails, images)) / len(images)) if images else 0
        site.request("web", 10 * bool(images), errors)
        failed += errors
    return failed


def waits_of(site, name: str) -> list[str]:
    return list(Judge(site.store, release_of(site, 2), RoutingStatus(), site.now).standings()[name].waits_for)


def test_broken_version_is_reverted_before_careful_batches_have_replaced_all_replicas():
    site = visited(web("web:1", 6, **CAREFUL))
    site.send(web("bad:2", 6, **CAREFUL))
    assert failures_until_the_end(site, 2) <= FEW
    assert site.started.count(("web", "bad:2")) == 1


@pytest.mark.parametrize("method", [{}, CAREFUL], ids=["switch", "batches"])
@pytest.mark.parametrize("added", [server("job", "slow:120"), with_task(server("job", "job:1"), placement=ON_SSD)])
def test_added_service_does_not_hide_a_broken_version(method, added):
    site = visited(web("web:1", **method))
    site.send(web("bad:2", **method), added)
    assert failures_until_the_end(site, 2) <= FEW
    assert release_of(site, 2).state == State.REVERTED


@with_each_method
def test_new_version_gets_clients_only_when_an_added_server_is_ready(method):
    site = visited(web("web:1", **method))
    site.send(web("web:2", **method), app("cache", "slow:60"))
    site.run(10)
    assert waits_of(site, "web") == ["cache"]
    assert failures_until_the_end(site, 2, lambda image: image == "web:2" and not site.serving("cache")) == 0
    assert release_of(site, 2).state == State.SUCCEEDED


@with_each_method
def test_switch_waits_for_a_changed_server_without_depends_on(method):
    site = visited(web("web:1"), app("api", "api:1", **method))
    site.send(web("web:2"), app("api", "slow:60", **method))
    assert failures_until_the_end(site, 2, lambda image: image == "web:2" and site.of_name("api") != ["slow:60"]) == 0
    assert release_of(site, 2).state == State.SUCCEEDED


@pytest.mark.parametrize(
    "other", [server("job", "slow:500"), server("new", "fails:0"), server("new", "slow:500", needs="web")]
)
def test_switch_waits_for_no_changed_worker_and_for_no_service_that_may_need_it(other):
    site = visited(web("web:1"), server("job", "job:1"))
    site.send(web("web:2"), other)
    site.run(5)
    assert site.of_route() == ["web:2", "web:2"]


def test_release_that_makes_no_progress_names_the_service_for_which_the_switch_waits():
    site = visited(web("web:1"))
    release = site.deploy(web("web:2"), with_task(server("zoo", "zoo:1"), placement=ON_SSD))
    assert (release.cause.code, release.cause.service) == (Cause.NO_PROGRESS, "zoo")


def test_second_deployment_does_not_end_the_watch_of_the_first():
    site = visited(migration("m:1"), web("web:1", after="migrate"))
    site.send(migration("m:1"), web("bad:2", after="migrate"))
    site.run_until_change()
    site.send(migration("m:120"), web("web:3", after="migrate"))
    assert failures_until_the_end(site, 3) <= FEW
    assert "superseded release" in release_of(site, 3).cause.message
    assert site.of_route() == ["web:1", "web:1"]


@pytest.mark.parametrize(("image", "state"), [("slow:12", State.SUCCEEDED), ("slow:500", State.REVERTED)])
def test_correction_gets_some_time_to_replace_the_broken_version(image, state):
    site = visited(web("web:1"))
    site.send(web("bad:2"))
    site.run_until_change()
    site.send(web(image))
    assert failures_until_the_end(site, 3) <= 3 * FEW
    release = release_of(site, 3)
    assert (release.state, bool(release.watch.evidence.worse_paths)) == (state, state == State.REVERTED)


def test_canary_of_the_front_end_does_not_hide_a_broken_back_end():
    labels = {"pyswarm.canary.steps": "10,50", "pyswarm.canary.interval": "2m"}
    site = visited(web("web:1", labels=labels, needs="api"), app("api", "api:1", **BATCHES))
    site.send(web("web:2", labels=labels, needs="api"), app("api", "bad:2", **BATCHES))
    assert failures_until_the_end(site, 2, lambda image: "bad:2" in site.of_name("api")) <= FEW


@with_each_method
@pytest.mark.parametrize(("image", "state"), [("slow:15", State.SUCCEEDED), ("bad:2", State.REVERTED)])
def test_old_version_that_fails_on_the_new_schema_neither_blames_nor_excuses_the_new_one(method, image, state):
    site = visited(migration("m:1"), web("web:1", after="migrate", needs="api", **method), app("api", "api:1"))
    site.send(migration("m:5"), web(image, after="migrate", needs="api", **method), app("api", "api:2"))
    failures_until_the_end(site, 2, lambda found: found != "slow:15")
    assert release_of(site, 2).state == state


def test_outage_that_has_ended_in_the_release_does_not_excuse_a_broken_version():
    site = visited(migration("m:1"), web("web:1", after="migrate"))
    for _ in range(4):
        site.request("web", 10, errors=10)
    site.send(migration("m:30"), web("bad:2", after="migrate"))
    assert failures_until_the_end(site, 2) <= FEW


@pytest.mark.parametrize(("paths", "pause"), [(["POST /orders"], 5), (["POST /orders", "GET /orders"], 3600)])
def test_errors_of_one_visitor_do_not_excuse_other_paths(paths, pause):
    site = visited(web("web:1"))
    for second, outcome in enumerate([OK] * 20 + [ERROR] * 4):
        site.report_requests(site.named("web").id, [outcome], paths[second % len(paths)])
        site.run(1)
    site.wait(pause)
    site.send(web("bad:2"))
    site.run_until_change()
    assert failures_until_the_end(site, 2) <= FEW


def test_node_without_tasks_does_not_excuse_a_broken_version():
    site = visited(web("web:1"))
    site.put_node(replace(site.node("node-0"), id="idle", spec=NodeSpec(availability=Availability.DRAIN)))
    site.stall("idle")
    site.send(web("bad:2"))
    site.run_until_change()
    site.resume("idle")
    assert failures_until_the_end(site, 2) <= FEW / 2


@with_each_method
def test_timeout_allows_a_slow_start(method):
    site = three_nodes()
    site.deploy(web("web:1", 1, **method))
    site.send(web("slow:700", 1, **method), timeout=1800 * SECOND)
    assert site.finish(2, limit=1800).state == State.SUCCEEDED


@with_each_method
def test_timeout_allows_a_long_wait_for_a_node(method):
    site = three_nodes()
    site.deploy(web("web:1", 1, **method))
    site.send(with_task(web("web:2", 1, **method), placement=ON_SSD), timeout=1800 * SECOND)
    site.run(700)
    site.change_node("node-2", spec=NodeSpec(labels={"disk": "ssd"}))
    assert site.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize(("labels", "state"), [({}, State.REVERTED), ({"disk": "ssd"}, State.SUCCEEDED)])
def test_migration_waits_until_the_release_can_be_placed(labels, state):
    site = three_nodes()
    site.deploy(migration("m:1"), web("web:1", after="migrate"))
    site.send(migration("m:2"), with_task(web("web:2", after="migrate"), placement=ON_SSD))
    site.run(10)
    assert waits_of(site, "migrate") == ["a node for web"]
    site.change_node("node-2", spec=NodeSpec(labels=labels))
    release = site.finish(2)
    assert (release.state, ("migrate", "m:2") in site.started) == (state, state == State.SUCCEEDED)
    assert release.cause is None or "disk==ssd" in release.cause.message


@with_each_method
@pytest.mark.parametrize("seconds", [0, 2])
@pytest.mark.parametrize("change", ["label", "variable"])
@pytest.mark.parametrize("image", ["bad:2", "web:2"])
def test_service_update_leaves_no_broken_release_in_place(method, seconds, change, image):
    site = visited(web("web:1", **method))
    site.send(web(image, **method))
    site.run(seconds)
    spec = site.named("web").spec
    changed = replace(spec, labels={**spec.labels, "owner": "shop"})
    if change == "variable":
        changed = with_task(spec, container=replace(spec.task.container, env=("DEBUG=1",)))
    site.update(site.named("web").id, changed)
    assert failures_until_the_end(site, 2) <= 3 * FEW
    release = release_of(site, 2)
    if is_bad(image):
        assert (release.state, site.of_route()) == (State.REVERTED, ["web:1", "web:1"])
    else:
        assert (release.state, release.cause.code) == (State.SUPERSEDED, Cause.CHANGED)
        assert has_same_settings(site.named("web").spec, changed)
