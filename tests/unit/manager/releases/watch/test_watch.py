"""When a release's routes are judged, against what, and what the release stores about it."""

import pytest

from core.clock import SECOND
from core.model import UpdateConfig
from core.model.requests import Evidence, Regression, RequestOutcome
from core.model.routes import Route
from core.settings.releases import Cause, State
from core.settings.routes import with_routes
from tests.support.memory.releases import release_of
from tests.support.memory.site import PORT, Site, app
from tests.support.memory.visits import ERROR, HANG, OK, serve, visit, watched_web

STOP_FIRST = {"update": UpdateConfig(monitor=20 * SECOND), "labels": {"pyswarm.update.switch": "false"}}


def visited(*others) -> Site:
    site = Site()
    site.deploy(watched_web("web:1"), *others)
    for _ in range(10):
        visit(site, {"GET /": [OK] * 4, "GET /orders": [OK]})
    return site


def test_good_release_stores_what_it_has_seen():
    site = visited()
    site.send(watched_web("web:2"))
    site.run(2)
    visit(site, {"GET /": [OK] * 4, "GET /orders": [OK]})
    watch = site.finish(2).watch
    assert (watch.evidence, watch.is_prolonged) == (Evidence(requests=5, paths=2), False)
    assert site.deploy(watched_web("web:3")).watch.evidence == Evidence()


def test_broken_path_is_named_in_the_evidence_but_not_in_the_cause():
    site = visited()
    site.send(watched_web("web:2"))
    site.run_until_change()
    serve(site, 2, {"GET /": [OK] * 40, "GET /orders": [ERROR]})
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert release.watch.evidence.worst == (Regression("shop.test/", "GET /orders", ERROR, 16, 16, 0, 10),)
    assert "orders" not in release.cause.message


@pytest.mark.parametrize("before", [[app("db", "db:1", **STOP_FIRST)], []], ids=["restart", "first-start"])
def test_outage_during_the_last_release_is_not_counted_as_usual(before):
    site = visited(*before)
    site.send(watched_web("web:1"), app("db", "db:2", **STOP_FIRST))
    visit(site, {"GET /": [ERROR] * 20})
    assert site.finish(2).state == State.SUCCEEDED
    site.send(watched_web("web:2"), app("db", "db:2", **STOP_FIRST))
    site.run_until_change()
    serve(site, 3, {"GET /": [ERROR] * 4})
    assert "and 0 of 50 before" in site.finish(3).cause.message


def test_watch_waits_for_a_path_that_hangs():
    site = visited()
    site.send(watched_web("web:2"))
    serve(site, 2, {"GET /": [OK] * 4, "GET /orders": [HANG]})
    release = site.finish(2)
    assert (release.state, release.watch.is_prolonged) == (State.REVERTED, True)
    assert "got no response" in release.cause.message


def test_doubt_does_not_make_a_release_miss_its_timeout():
    site = visited()
    site.send(watched_web("web:2"), timeout=50 * SECOND)
    site.run(15)
    visit(site, {"GET /": [ERROR]})
    release = site.finish(2)
    assert (release.state, release.watch.is_prolonged, release.watch.evidence.worse_paths) == (State.SUCCEEDED, True, 1)


def test_accepted_errors_are_only_reported():
    site = visited()
    site.send(watched_web("web:2"), accepts_errors=True)
    assert serve(site, 2, {"GET /": [ERROR] * 4}) < 25
    release = site.finish(2)
    assert (release.state, release.watch.evidence.worse_paths) == (State.SUCCEEDED, 1)


def test_small_route_is_judged_beside_a_busy_one():
    site = visited(app("blog", "blog:1", host="blog.test"))
    site.send(watched_web("web:2"), app("blog", "blog:2", host="blog.test"))
    while release_of(site, 2).state == State.RUNNING:
        site.report_requests(site.named("blog").id, [OK] * 50)
        visit(site, {"GET /": [ERROR]})
    assert site.finish(2).state == State.REVERTED


def test_errors_of_a_reverted_release_do_not_excuse_the_next():
    site = visited()
    for number, errors in ((2, 10), (3, 4)):
        site.send(watched_web(f"web:{number}"))
        site.run_until_change()
        serve(site, number, {"GET /": [ERROR] * errors + [OK] * (10 - errors)})
        assert site.finish(number).state == State.REVERTED


def test_renamed_service_is_compared_with_its_predecessor():
    site = visited()
    site.send(app("front", "web:2", host="shop.test"), prune=True)
    while release_of(site, 2).state == State.RUNNING:
        visit(site, dict.fromkeys(("GET /", "GET /orders"), (RequestOutcome.CLIENT_ERROR,)), "front")
    assert site.finish(2).state == State.REVERTED


def test_new_leader_allows_the_errors_of_a_page_that_was_always_broken():
    site = visited()
    paths = {"GET /": [OK] * 6, "GET /legacy": [ERROR]}
    for _ in range(80):
        visit(site, paths)
    site.send(watched_web("web:2", update=UpdateConfig(monitor=90 * SECOND)))
    site.run(3)
    site.change_leader()
    serve(site, 2, paths)
    assert site.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize(("outcome", "state"), [(OK, State.SUCCEEDED), (RequestOutcome.CLIENT_ERROR, State.REVERTED)])
def test_change_of_strip_is_watched_although_the_tasks_stay(outcome, state):
    def api(strip: bool):
        return app(
            "web", "web:1", labels=with_routes({}, [Route("shop.test", path="/api", port=PORT, strip=strip)], [])
        )

    site = Site()
    site.deploy(api(strip=False))
    for _ in range(10):
        visit(site, {"GET /api": [OK] * 4, "GET /api/orders": [OK]})
    site.send(api(strip=True))
    serve(site, 2, {"GET /api": [outcome] * 4, "GET /api/orders": [outcome]})
    assert site.finish(2).state == state


def load_for(site: Site, seconds: int, then: RequestOutcome = OK) -> None:
    """Deploy a version that gives 503 for some time, and send requests until its watch has ended."""
    site.run_until_change()
    while site.of_route() != ["web:2"]:
        site.run(1)
    loaded_at = site.now + seconds * SECOND
    while (release := release_of(site, 2)).state == State.RUNNING and not release.watch.is_over:
        is_loading = site.now < loaded_at
        site.report_requests(site.named("web").id, [ERROR if is_loading else then] * 2, is_unavailable=is_loading)
        visit(site, {"GET /wp-login.php": [RequestOutcome.CLIENT_ERROR]})


@pytest.mark.parametrize(
    ("seconds", "then", "timeout", "state"),
    [
        (50, OK, 0, State.SUCCEEDED),
        (50, ERROR, 0, State.REVERTED),
        (700, OK, 0, State.REVERTED),
        (700, OK, 900, State.SUCCEEDED),
    ],
)
def test_stop_first_task_that_gives_only_503_gets_its_time(seconds, then, timeout, state):
    site = Site()
    site.deploy(app("web", "web:1", host="shop.test", **STOP_FIRST))
    visit(site, {"GET /": [OK] * 50})
    site.send(app("web", "web:2", host="shop.test", **STOP_FIRST), timeout=timeout * SECOND)
    load_for(site, seconds, then)
    release = site.finish(2)
    assert (release.state, release.watch.evidence.worse_paths) == (state, state == State.REVERTED)
    assert release.cause is None or ("`check`" in release.cause.message) == (then is OK)


@pytest.mark.parametrize(("fields", "is_reverted"), [({}, True), (STOP_FIRST, False)], ids=["one replica", "order"])
def test_single_replica_without_data_gets_no_time_to_recover_from_its_restart(fields, is_reverted):
    options = {} if fields else {"may_stop_first": ("web",)}
    site = Site()
    site.deploy(app("web", "web:1", host="shop.test", **fields), **options)
    visit(site, {"GET /": [OK] * 50})
    site.send(app("web", "web:2", host="shop.test", **fields), **options)
    site.run(2)
    for _ in range(6):
        visit(site, {"GET /": [ERROR] * 10})
    assert site.finish(2).state == (State.REVERTED if is_reverted else State.SUCCEEDED)


def test_switch_that_gives_503_is_reverted_with_the_advice_to_add_a_check():
    site = Site()
    site.deploy(app("web", "web:1", host="shop.test"))
    visit(site, {"GET /": [OK] * 50})
    site.send(app("web", "web:2", host="shop.test"))
    load_for(site, 50)
    assert "`check`" in site.finish(2).cause.message
