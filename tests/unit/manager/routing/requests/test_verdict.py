"""The limits of each rule of the judge, and its results on generated traffic."""

from itertools import count, cycle
from zlib import crc32

import pytest

from core.clock import SECOND
from core.model.requests import RequestOutcome, SampledRequest
from manager.releases.watch.evidence import evidence_of
from manager.releases.watch.route_watch import Excuses, RouteWatch
from manager.routing.requests.baseline import MAX_PATHS, Baseline
from manager.routing.requests.outages import outage_of
from manager.routing.requests.request_log import RequestLog
from tests.support.verdicts.application_kinds import ALL_GOOD
from tests.support.verdicts.kinds import MOSTLY_BROKEN
from tests.support.verdicts.run import Run

OUTCOMES = {
    ".": RequestOutcome.SUCCESS,
    "5": RequestOutcome.SERVER_ERROR,
    "4": RequestOutcome.CLIENT_ERROR,
    "3": RequestOutcome.REDIRECT,
    "1": RequestOutcome.DENIED,
    "?": RequestOutcome.NO_RESPONSE,
    "~": RequestOutcome.SUCCESS,
}
"""`3` is a redirect to the same URL, and `~` a success after 5 s."""
SWITCH = 1000 * SECOND
IDS = count()


def requests(url: str, pattern: str, rate: float, until: float = 200, begin: float = 0) -> list[SampledRequest]:
    """Return requests at an even rate, whose outcomes repeat the pattern."""
    found = []
    checksum = crc32(url.encode())
    for number, sign in zip(range(round((until - begin) * rate)), cycle(pattern)):
        at = SWITCH + round((begin + number / rate) * SECOND)
        location = checksum if sign == "3" else 0
        waited = 5 * SECOND if sign == "~" else 0
        found.append(
            SampledRequest(next(IDS), at, url.partition("?")[0], OUTCOMES[sign], waited, checksum, location, location)
        )
    return found


def baseline_of(**patterns: str) -> Baseline:
    baseline = Baseline()
    for path, pattern in patterns.items():
        for request in requests(path, pattern, 1, len(pattern)):
            baseline.add(request)
    return baseline


def ending(baseline: Baseline, *flows: tuple, excuses: Excuses | None = None) -> str:
    waiting = sorted((item for flow in flows for item in requests(*flow)), key=lambda item: -item.started_at)
    log = RequestLog(lambda: [range(SWITCH, 2 * SWITCH)])
    watch = RouteWatch(log, baseline, 20 * SECOND, False, SWITCH)
    for second in range(200):
        now = SWITCH + second * SECOND
        while waiting and waiting[-1].started_at <= now:
            log.add([waiting.pop()], now)
        if watch.observe(excuses or Excuses(), now):
            return f"reverted at {second}"
        if watch.has_passed(SWITCH + 20 * SECOND, now):
            return f"passed at {second}"
    return "undecided"


KNOWN = baseline_of(**dict.fromkeys("abcdef", "." * 100), broken="555", gone="444")
PAGES = ("", "cart", "api/v1/a", "api/v1/b", "api/v1/c", "a/*.js", "b/*.js", "c/*.js")
APP = baseline_of(**{f"GET /{page}": "." * 50 for page in PAGES})
SMALL = baseline_of(**{"GET /a": "." * 50, "POST /b": "." * 50})
UNKNOWN = Baseline()
BUSY = ("b", ".", 25)
STEADY = ("b", ".", 3)
CASES = {
    "errors": (KNOWN, [("a", "5", 10)], "reverted at 3"),
    "404 on the only page and for POST": (SMALL, [("GET /a", "4", 2), ("POST /b", "4", 2)], "reverted at 5"),
    "404 on the only page, but not for POST": (SMALL, [("GET /a", "4", 2), ("POST /b", ".", 2)], "passed at 20"),
    "404 only for POST": (SMALL, [("GET /a", ".", 2), ("POST /b", "4", 2)], "passed at 20"),
    "errors, one a second": (KNOWN, [("a", "5", 1), ("b", "5", 0.5)], "reverted at 6"),
    "errors, six a minute": (KNOWN, [("a", "5", 0.1)], "reverted at 30"),
    "errors, twenty a minute": (KNOWN, [("a", "5", 1 / 6), ("b", "5", 1 / 6, 200, 3)], "reverted at 15"),
    "errors for two thirds": (KNOWN, [("a", "55.", 12)], "reverted at 3"),
    "errors for a third": (KNOWN, [("a", "5..", 12)], "reverted at 10"),
    "errors for half of a few": (KNOWN, [("a", "5.", 0.2)], "reverted at 90"),
    "errors for 8 %": (KNOWN, [("a", "5" + "." * 11, 36)], "reverted at 10"),
    "errors for 4 %": (KNOWN, [("a", "5" + "." * 24, 50)], "passed at 20"),
    "errors at the start": (KNOWN, [("a", "5", 10, 2), ("a", ".", 10, 200, 2)], "passed at 20"),
    "a burst and further errors": (KNOWN, [("a", "5", 10, 0.7), ("a", "5", 1, 200, 2)], "reverted at 4"),
    "a burst and a stray error": (KNOWN, [("a", "5", 10, 2), ("a", "5", 1, 12, 11), ("a", ".", 1)], "passed at 20"),
    "one error and no more requests": (KNOWN, [("a", "5", 1, 1)], "passed at 60"),
    "errors once a minute": (KNOWN, [("a", "5", 0.02)], "passed at 140"),
    "errors on one path": (KNOWN, [("a", "5", 1), BUSY], "reverted at 15"),
    "errors on a rare path": (KNOWN, [("a", "5", 0.1), STEADY], "reverted at 50"),
    "errors for half of one path": (KNOWN, [("a", "5.", 1), BUSY], "passed at 20"),
    "one error on a known path": (baseline_of(a="." * 25, b=".."), [("a", "5", 1, 1), STEADY], "passed at 60"),
    "one error on a rare path": (baseline_of(a="." * 15, b=".."), [("a", "5", 1, 1), STEADY], "passed at 20"),
    "one more error": (baseline_of(a="." * 99, b=".5"), [("a", "5", 1, 1), STEADY], "passed at 20"),
    "a loop beside a form's redirects": (baseline_of(a="." * 99, b="3" * 99), [("a", "3", 1)], "reverted at 3"),
    "a loop that is usual": (baseline_of(a="." * 99, b="3" * 99), [("b", "3", 1)], "passed at 20"),
    "errors that are usual": (KNOWN, [("broken", "5", 10)], "passed at 20"),
    "a record that was never requested": (KNOWN, [("a?13", "5", 2), ("a", ".", 0.5)], "passed at 20"),
    "errors on a new path": (KNOWN, [("new", "5", 2), BUSY], "reverted at 20"),
    "few errors on a new path": (KNOWN, [("new", "5", 1), BUSY], "passed at 20"),
    "errors on a new and rare path": (KNOWN, [("new", "5", 0.5)], "reverted at 38"),
    "errors without a baseline": (UNKNOWN, [("a", "5", 10)], "reverted at 3"),
    "fewer errors without a baseline": (UNKNOWN, [("a", "5", 1)], "reverted at 9"),
    "half of them without a baseline": (UNKNOWN, [("a", "5.", 10)], "reverted at 20"),
    "errors after a single visit": (baseline_of(a="."), [("a", "5", 0.1)], "reverted at 60"),
    "errors that have just begun before": (baseline_of(a="." * 400 + "5555"), [("a", "5", 10)], "passed at 20"),
    "a failed repair": (baseline_of(a="5......" * 50), [("a", "5", 10)], "reverted at 20"),
    "errors on a site that had some": (baseline_of(a=("5" + "." * 13) * 30), [("a", "5", 10)], "reverted at 3"),
    "a loop": (KNOWN, [("a", "3", 10)], "reverted at 3"),
    "a loop, six a minute": (KNOWN, [("a", "3", 0.1)], "reverted at 30"),
    "a loop on one path": (KNOWN, [("a", "3", 2), STEADY], "reverted at 15"),
    "a loop on a rare path": (KNOWN, [("a", "3", 0.2), STEADY], "reverted at 25"),
    "a loop without a baseline": (UNKNOWN, [("a", "3", 2)], "reverted at 15"),
    "a rare loop without a baseline": (UNKNOWN, [("a", "3", 0.2)], "reverted at 45"),
    "a bot in a loop without a baseline": (UNKNOWN, [("a", "3", 4), STEADY], "passed at 20"),
    "a redirect that sets a cookie": (KNOWN, [("a", "333.", 10)], "passed at 20"),
    "a hang": (KNOWN, [("a", "?", 4), ("c", "?", 3), STEADY], "reverted at 18"),
    "a hang on a second path": (KNOWN, [("a", "?", 4), ("c", "?", 0.2)], "reverted at 23"),
    "a hang on a rarer second path": (KNOWN, [("a", "?", 4), ("c", "?", 1), STEADY], "reverted at 38"),
    "a hang, six a minute": (KNOWN, [("a", "?", 0.1)], "reverted at 43"),
    "a hang for half of a few": (KNOWN, [("a", "?", 0.08), ("b", ".", 0.08)], "reverted at 53"),
    "a hang for a third of a few": (KNOWN, [("a", "?", 0.1), ("b", ".", 0.2, 200, 1)], "reverted at 53"),
    "a hang, five a minute": (KNOWN, [("a", "?", 0.08)], "reverted at 53"),
    "a hang on one path": (KNOWN, [("a", "?", 1), STEADY], "reverted at 38"),
    "a hang on a rare path": (KNOWN, [("a", "?", 0.1), STEADY], "reverted at 53"),
    "a hang without a baseline": (UNKNOWN, [("a", "?", 1)], "reverted at 68"),
    "a rare hang without a baseline": (UNKNOWN, [("a", "?", 0.1)], "reverted at 93"),
    "a new long poll": (KNOWN, [("new", "?", 2), STEADY], "passed at 20"),
    "a known long poll": (baseline_of(a="." * 50, poll="~" * 50), [("poll", "?", 2)], "passed at 20"),
    "impatient clients": (KNOWN, [("a", "???.", 10)], "passed at 20"),
    "404 on three paths": (KNOWN, [*((path, "4", 2) for path in "acd"), BUSY], "reverted at 5"),
    "404 on three rare paths": (
        KNOWN,
        [(path, "4", 0.1, 200, 3 * n) for n, path in enumerate("acd")],
        "reverted at 16",
    ),
    "404 on the only path": (baseline_of(a="." * 70, b="."), [("a", "4", 2)], "reverted at 5"),
    "404 for half of the only path": (baseline_of(a="." * 100), [("a", "4.", 10)], "passed at 20"),
    "two removed pages": (KNOWN, [("a", "4", 2), ("c", "4", 2), STEADY], "passed at 20"),
    "half of the pages removed": (KNOWN, list(zip("abcdef", "444...", cycle([1]))), "passed at 20"),
    "the busiest page removed": (baseline_of(a="." * 97, b="..."), [("a", "4", 1, 20)], "passed at 79"),
    "a removed page and five successes": (KNOWN, [("a", "4", 1), ("b", ".", 0.2)], "passed at 25"),
    "404 on the front page and another": (APP, [(f"GET /{page}", "4", 2) for page in ("", "cart")], "reverted at 5"),
    "a removed API": (APP, [(f"GET /api/v1/{name}", "4", 2, 20) for name in "abc"], "passed at 80"),
    "assets of the old version": (APP, [(f"GET /{name}/*.js", "4", 2, 20) for name in "abc"], "passed at 80"),
    "a scanner": (KNOWN, [(path, "4", 5) for path in ("gone", "x", "y", "z")], "passed at 20"),
    "a login": (KNOWN, [(path, "1", 2) for path in "abc"], "passed at 20"),
}


@pytest.mark.parametrize("name", CASES)
def test_watch_ends_when_the_rules_say(name: str):
    baseline, flows, expected = CASES[name]
    assert ending(baseline, *flows) == expected


@pytest.mark.parametrize(
    ("pattern", "excused", "second"), [("5", "some", 10), ("555.", "some", 33), ("?", "some", 68), ("5", "all", 33)]
)
def test_excused_failures_count_only_if_they_go_on(pattern: str, excused: str, second: int):
    excuses = Excuses(**{f"{excused}_until": SWITCH + 30 * SECOND})
    assert ending(KNOWN, ("a", pattern, 8), excuses=excuses) == f"reverted at {second}"


def test_burst_of_errors_before_the_release_excuses_nothing():
    baseline = KNOWN.copy()
    for request in requests("b", "5", 8, 501, 500):
        baseline.add(request)
    assert ending(baseline, ("a", "5", 10)) == "reverted at 3"


def test_evidence_names_each_changed_path_once():
    flows = {"a": "5.", "b": ".", "c": "4", "d": "1", "e": "3", "f": "5" + "." * 9, "broken": "5", "x": "4", "new": "5"}
    seen = [item for path, pattern in flows.items() for item in requests(path, pattern, 1, 10)]
    worst = evidence_of("", seen, KNOWN, 2 * SWITCH).worst
    expected = "a SERVER_ERROR, new SERVER_ERROR, e REDIRECT_LOOP, c CLIENT_ERROR, d DENIED"
    assert ", ".join(f"{item.path} {item.outcome.name}" for item in worst) == expected


def test_evidence_has_no_more_worse_paths_than_paths():
    evidence = evidence_of("a.test/", requests("a", "5", 1, 9) + requests("", "5", 1, 9), KNOWN, 2 * SWITCH)
    assert (evidence.paths, evidence.worse_paths) == (1, 1)


def test_crawler_does_not_displace_the_paths_of_visitors():
    baseline = baseline_of(orders="..", **{f"page{number}": "." for number in range(3 * MAX_PATHS)})
    assert baseline.has_worked("orders")
    assert len(baseline.paths) <= MAX_PATHS


@pytest.mark.parametrize(
    ("pattern", "is_outage"), [("?", True), ("4", True), ("3", True), ("5..", False), ("~?", False)]
)
def test_outage_is_found_for_as_long_as_it_lasts(pattern: str, is_outage: bool):
    log = RequestLog()

    def has_outage_after(pattern: str, begin: int, end: int) -> bool:
        log.add(requests("a", pattern, 2, end, begin), SWITCH + end * SECOND)
        return outage_of(log, 0, SWITCH + end * SECOND) is not None

    assert not has_outage_after(".", 0, 100)
    assert has_outage_after(pattern, 100, 145) == is_outage
    assert has_outage_after(pattern, 145, 1000) == is_outage
    assert not has_outage_after(".", 1000, 1015)


@pytest.mark.parametrize("kind", [*MOSTLY_BROKEN, "its login gives 404", "its login loops", *ALL_GOOD])
def test_generated_releases_are_reverted_only_if_they_are_broken(kind: str):
    assert {Run(kind, 2, seed).release().is_reverted for seed in range(2)} == {kind not in ALL_GOOD}


def test_outage_ends_with_its_failures_or_with_a_change_of_the_service():
    log = RequestLog()
    now = SWITCH + 400 * SECOND
    log.add([*requests("a", ".", 1, 10), *requests("a", "5", 2, 390, 10)], now)
    assert outage_of(log, 0, now).requests_before > 0
    assert outage_of(log, now - 10 * SECOND, now) is None
    log.add(requests("a", ".4", 2, 400, 390), now)
    assert outage_of(log, 0, now) is None
