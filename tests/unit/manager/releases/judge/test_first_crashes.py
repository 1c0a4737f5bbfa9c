"""How long a stack's first release waits for a service whose tasks only crash."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import RestartPolicy, TaskState
from core.settings.releases import Cause, State
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.site import Site, app

CRASHES = server("worker", "fails:1")
WITH_PAUSES = replace(CRASHES, task=replace(CRASHES.task, restart=RestartPolicy(delay=100 * SECOND)))


def seconds_until_failure(*specs, **options) -> int:
    site = Site()
    began = site.now
    release = site.deploy(*specs, **options)
    assert (release.state, release.cause.code, release.cause.service) == (State.FAILED, Cause.TASK_FAILED, "worker")
    assert site.task(release.cause.task_id) is not None
    return (site.now - began) // SECOND


@pytest.mark.parametrize(
    "others",
    [[], [app("db", "db:1")], [server("other", "fails:1")], [server("web", "web:1", after="worker")]],
    ids=["alone", "ready", "crashes-too", "waits-for-it"],
)
def test_release_fails_after_a_minute_if_nothing_else_is_starting(others):
    site = Site()
    site.send(CRASHES, *others)
    site.run(59)
    assert release_of(site, 1).state == State.RUNNING
    assert site.finish(1, limit=15).state == State.FAILED


@pytest.mark.parametrize("other", [app("db", "slow:50"), migration("m:50")], ids=["database", "migration"])
def test_minute_begins_when_the_rest_is_ready(other):
    assert 110 <= seconds_until_failure(CRASHES, other) < 125


def test_service_gets_a_try_after_the_rest_is_ready():
    assert 100 <= seconds_until_failure(WITH_PAUSES, app("db", "slow:10")) < 115


def test_slow_start_after_the_last_crash_is_awaited():
    site = Site()
    site.send(server("worker", "slow:100"), app("db", "db:1"))
    for _ in range(3):
        site.run(7)
        (task,) = site.live(site.named("worker").id)
        site.report(task.id, TaskState.FAILED, 1)
    assert site.finish(1).state == State.SUCCEEDED


@pytest.mark.slow
def test_database_that_runs_but_does_not_listen_yet_is_awaited():
    assert seconds_until_failure(CRASHES, app("db", "deaf:1")) >= 300


@pytest.mark.parametrize("options", [{"timeout": 200 * SECOND}, {"is_safe": False}], ids=["timeout", "swarm"])
def test_timeout_and_the_policy_swarm_allow_more(options):
    site = Site()
    site.send(CRASHES, **options)
    site.run(90)
    assert release_of(site, 1).state == State.RUNNING
