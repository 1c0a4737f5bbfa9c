"""Texts about the smoke tests of a release. This module does no I/O."""

from collections.abc import Iterator

from core.settings.releases import PENDING_TESTS, SmokeState
from pyswarm.common import api


def tests_in(release: api.Release, *states: SmokeState) -> list[str]:
    return [item["Name"] for item in release["Services"] if item.get("SmokeTest") in states]


def planned_tests(release: api.Release) -> Iterator[str]:
    """Yield a line for each test that runs or is skipped, and for each service whose visitors may not wait for it."""
    waiting = ", ".join(item["Name"] for item in release["Services"] if item.get("AwaitsTests"))
    when = f"before visitors get the new tasks of {waiting}" if waiting else "while the new tasks already serve"
    for name in tests_in(release, *PENDING_TESTS):
        yield f"{name}: smoke test, {when}"
    for name in tests_in(release, SmokeState.SKIPPED):
        yield f"{name}: smoke test, skipped"
    for item in release["Services"]:
        if why := item.get("Untested"):
            yield f"visitors can meet untested tasks of {item['Name']}, {why}"


def test_results(release: api.Release) -> str:
    """Return which tests have passed or were skipped, like `shop_smoke passed`; empty if none."""
    results = [f"{name} passed" for name in tests_in(release, SmokeState.PASSED)]
    results += [f"{name} was skipped" for name in tests_in(release, SmokeState.SKIPPED)]
    return ", ".join(results)


def output_lines(cause: api.ReleaseCause) -> list[str]:
    return [f"    | {line}" for line in cause.get("Output", "").splitlines()]


def suggests_test(release: api.Release) -> bool:
    """Return whether nothing has tested a deployment, and its stack has no test."""
    has_requests = "Evidence" not in release or release["Evidence"]["Requests"]
    return not (has_requests or release.get("IsRollback") or release.get("IsRestart") or tests_in(release, *SmokeState))
