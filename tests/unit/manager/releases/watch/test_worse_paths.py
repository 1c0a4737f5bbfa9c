"""A release that is kept although paths became worse is a finding, for as long as they are."""

import pytest

from core.model import ReleaseOptions, ReleaseRequest
from core.model.requests import RequestOutcome
from core.settings.releases import Cause, Revert, State
from manager.diagnosis import Code, Finding, Severity
from manager.diagnosis.cluster import of_objects
from manager.notifications.causes import problems_in
from manager.notifications.texts import of_problem
from tests.support.memory.releases import release_of, submit
from tests.support.memory.site import Site
from tests.support.memory.visits import ERROR, OK, serve, visit, watched_web

MISSING = RequestOutcome.CLIENT_ERROR
SCRIPT, PAGE = "GET /static/main.js", "GET /orders"
WORKING = {"GET /": [OK] * 4, PAGE: [OK], SCRIPT: [OK] * 2}
WITHOUT_SCRIPTS = WORKING | {SCRIPT: [MISSING] * 2}
WITHOUT_PAGE = WORKING | {PAGE: [MISSING]}
HARMLESS = {
    "unchanged": WORKING,
    "moved": WORKING | {PAGE: [RequestOutcome.REDIRECT]},
    "expired-sessions": WORKING | {PAGE: [RequestOutcome.DENIED, OK]},
    "stale-tabs": WORKING | {SCRIPT: [MISSING, OK]},
    "crawler": WORKING | {"GET /": [OK] * 40, "GET /wp-login.php": [ERROR]},
}


def released(paths: dict, **options) -> Site:
    """Return a site whose second release has got these responses, and has ended."""
    site = Site()
    site.deploy(watched_web("web:1"))
    keep_visiting(site, WORKING, 10)
    site.send(watched_web("web:2"), **options)
    site.run_until_change()
    serve(site, 2, paths)
    site.finish(2)
    return site


def keep_visiting(site: Site, paths: dict, seconds: int) -> None:
    for _ in range(seconds):
        visit(site, paths)


def findings(site: Site) -> list[Finding]:
    return [item for item in of_objects(site.store, site.now) if item.code is Code.WORSE_PATHS]


def severities(site: Site) -> list[Severity]:
    return [item.severity for item in findings(site)]


def test_release_that_denies_every_request_is_no_plain_success():
    site = released({path: [RequestOutcome.DENIED] for path in WORKING})
    assert (release_of(site, 2).state, len(findings(site))) == (State.SUCCEEDED, 1)


def test_release_without_scripts_is_an_urgent_message_without_a_path():
    site = released(WITHOUT_SCRIPTS)
    assert release_of(site, 2).state == State.SUCCEEDED
    (problem,) = problems_in(site.store, findings(site), site.now).by_key.values()
    body = of_problem(site.store, problem).body
    assert problem.is_urgent
    assert "release 2 was kept although paths became worse" in body
    assert "pyswarm stack releases shop" in body
    assert "main.js" not in body


@pytest.mark.parametrize("paths", HARMLESS.values(), ids=HARMLESS)
def test_harmless_change_is_no_finding_and_passes_a_strict_release(paths):
    site = released(paths, is_strict=True)
    assert (release_of(site, 2).state, findings(site)) == (State.SUCCEEDED, [])


@pytest.mark.parametrize(("paths", "later"), [(WITHOUT_SCRIPTS, Severity.WARNING), (WITHOUT_PAGE, Severity.NOTE)])
def test_only_a_page_that_may_be_removed_on_purpose_becomes_a_note(paths, later):
    site = released(paths)
    assert severities(site) == [Severity.WARNING]
    site.wait(3600)
    assert severities(site) == [later]


@pytest.mark.parametrize("paths", [WITHOUT_SCRIPTS, WITHOUT_PAGE])
def test_strict_release_is_reverted_instead(paths):
    site = released(paths, is_strict=True)
    release = release_of(site, 2)
    assert (release.state, release.cause.code, release.watch.evidence.worse_paths) == (State.REVERTED, Cause.ERRORS, 1)
    assert release.watch.evidence.worst[0].path.removeprefix("GET ") not in release.cause.message
    assert (site.of_route(), findings(site)) == (["web:1"] * 3, [])


def test_accepted_errors_alert_nobody():
    assert severities(released(WITHOUT_SCRIPTS, accepts_errors=True)) == [Severity.NOTE]


def test_finding_outlasts_a_new_leader_a_restart_and_a_reverted_release():
    site = released(WITHOUT_SCRIPTS)
    site.change_leader()
    keep_visiting(site, WITHOUT_SCRIPTS, 15)
    options = ReleaseOptions(is_safe=True, revert=Revert.DEFAULT, is_restart=True)
    submit(site, ReleaseRequest("shop", options))
    assert site.finish(3).state == State.SUCCEEDED
    assert site.deploy(watched_web("fails:1")).state == State.REVERTED
    assert severities(site) == [Severity.WARNING]


def test_later_release_ends_the_finding():
    site = released(WITHOUT_SCRIPTS)
    site.deploy(watched_web("web:3"))
    assert not findings(site)


def test_rollback_ends_the_finding():
    site = released(WITHOUT_SCRIPTS)
    site.deploy(is_rollback=True)
    assert not findings(site)


def test_path_that_is_only_failing_in_another_way_has_not_recovered():
    site = released(WITHOUT_SCRIPTS)
    keep_visiting(site, WORKING | {SCRIPT: [ERROR]}, 15)
    assert findings(site)


def test_paths_that_work_again_end_the_finding_for_good():
    site = released(WITHOUT_SCRIPTS | {PAGE: [MISSING]})
    ended_at = release_of(site, 2).meta.updated_at
    site.change_leader()
    visit(site, {SCRIPT: [OK]})
    keep_visiting(site, {"GET /": [OK]}, 130)
    assert findings(site)
    keep_visiting(site, {PAGE: [OK]}, 6)
    site.change_leader()
    assert (findings(site), release_of(site, 2).ended_at) == ([], ended_at)


def test_path_that_fails_at_times_needs_more_than_one_success():
    flaky = WORKING | {PAGE: [ERROR, OK, OK]}
    site = released(flaky, accepts_errors=True)
    visit(site, WORKING)
    site.run(10)
    keep_visiting(site, flaky, 20)
    assert findings(site)
    keep_visiting(site, WORKING, 130)
    assert not findings(site)
