"""Stacks of real servers meet good and bad releases under a visitor. Their files have a route, and start first.

The selected cases run in the background on one cluster, PYSWARM_GALLERY_STACKS at a time, each with its own stack.
"""

import os
import re
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from tests.e2e.gallery.changes import CHANGES, CODE_CHANGE, Change
from tests.e2e.gallery.programs import SERVERS, cluster_with
from tests.e2e.gallery.stacks import STACKS, Stack
from tests.e2e.gallery.trial import Outcome, Trial
from tests.support.lab.cluster import Cluster
from tests.support.lab.visitor import Request

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3600)]

_AT_A_TIME = int(os.environ.get("PYSWARM_GALLERY_STACKS", "3"))
_FIRST_PORT = 8100
_SHOWN_FAILURES = 20

Trials = dict[tuple[str, str], tuple[Trial, Future[Outcome]]]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with cluster_with(SERVERS, workers=1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def trials(
    cluster: Cluster, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Trials]:
    """Start the trials of all selected cases. Return them by the names of their stack and their change."""
    folder = tmp_path_factory.mktemp("gallery")
    cases = [item.callspec.params for item in request.session.items if item.path == request.path]
    pool = ThreadPoolExecutor(_AT_A_TIME)
    started: Trials = {}
    for port, case in enumerate(cases, _FIRST_PORT):
        trial = Trial(cluster, case["stack"], case["change"], folder, port)
        key = (trial.stack.name, trial.change.name)
        if key not in started:
            started[key] = (trial, pool.submit(trial.run))
    yield started
    pool.shutdown(cancel_futures=True)


@pytest.fixture
def outcome(trials: Trials, stack: Stack, change: Change) -> Outcome:
    """Wait for the case's trial, and print its commands and figures."""
    trial, future = trials[stack.name, change.name]
    try:
        found = future.result()
    finally:
        print(*trial.log, sep="\n")
    print(figures(found))
    return found


@pytest.mark.parametrize("stack", STACKS, ids=lambda stack: stack.name)
@pytest.mark.parametrize("change", CHANGES, ids=lambda change: change.name)
def test_release(stack: Stack, change: Change, outcome: Outcome) -> None:
    command = outcome.command
    assert outcome.plan.exit_code == 2
    assert responses([one for one in outcome.requests if one.ended < command.began]) == {change.history[-1].version}
    afterwards = responses([one for one in outcome.requests if one.began > command.ended])
    if change.cause:
        assert command.exit_code == 1
        assert re.search(change.cause, command.output)
        assert afterwards == {change.history[-1].version}
        assert outcome.services_after == outcome.services_before
    else:
        assert command.exit_code == 0
        assert afterwards == {change.target.version}
        assert outcome.services_after == outcome.services_in_file
    if not change.reaches_clients:
        assert unexcused_failures(stack, change, outcome) == []


@pytest.mark.parametrize("stack", STACKS, ids=lambda stack: stack.name)
@pytest.mark.parametrize("change", [CODE_CHANGE], ids=lambda change: change.name)
def test_plan_needs_no_outage(outcome: Outcome) -> None:
    """An announcement excuses failed requests, but no stack here has a volume or a host port that calls for one."""
    assert announcements(outcome) == []


def responses(requests: list[Request]) -> set[str]:
    """Return the versions that have responded, and the errors of the other requests."""
    return {request.error or request.version for request in requests}


def unexcused_failures(stack: Stack, change: Change, outcome: Outcome) -> list[Request]:
    """Return the failed requests that no announced outage, reported kill or page from before the switch explains."""
    service = rf"\b{outcome.stack_name}_({'|'.join(stack.serving)})"
    if any(re.search(service, line) for line in announcements(outcome)):
        return []
    failures = [request for request in outcome.requests if request.error]
    if lacks_fallback(stack, change):
        failures = [request for request in failures if not spans_switch(request, outcome)]
    for line in outcome.command.output.splitlines():
        if failures and "killed after" in line and re.search(service, line):
            # A kill ends only the requests that are open at that moment.
            kill = min(request.ended for request in failures)
            failures = [request for request in failures if request.began > kill]
    return failures


def lacks_fallback(stack: Stack, change: Change) -> bool:
    """Return whether no router can reach the old version's assets. Only a volume with those of both versions helps."""
    return not stack.has_route or (stack.has_assets_behind_proxy and not change.target.is_renamed)


def spans_switch(request: Request, outcome: Outcome) -> bool:
    """Return whether an asset is missing because the switch came between its page and itself.

    A page that was asked for after the node's first response from the new version does not count, so two versions that
    serve side by side fail the test.
    """
    page = request.page
    if page is None or request.error != "status 404" or page.version != outcome.requests[0].version:
        return False
    on_node = [other for other in outcome.requests if other.address == request.address]
    new = [other.ended for other in on_node if other.version not in ("", page.version)]
    return bool(new) and page.began < min(new)


def announcements(outcome: Outcome) -> list[str]:
    return [line for line in outcome.plan.output.splitlines() if line.startswith("! ")]


def figures(outcome: Outcome) -> str:
    """Return a line of figures, and the first failures with their times since the start of the command."""
    command = outcome.command
    failures = [request for request in outcome.requests if request.error]
    lines = [
        f"gallery: {outcome.stack_name}: {len(outcome.requests)} requests, {len(failures)} failed "
        f"({sum(spans_switch(request, outcome) for request in failures)} assets across the switch), "
        f"{len(announcements(outcome))} announced outages, "
        f"exit code {command.exit_code} after {command.ended - command.began:.0f} s"
    ]
    for request in failures[:_SHOWN_FAILURES]:
        period = f"{request.began - command.began:.2f} to {request.ended - command.began:.2f} s"
        lines.append(f"    {period}: {request.path}: {request.error}")
    return "\n".join(lines)
