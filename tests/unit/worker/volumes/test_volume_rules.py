"""What a node does with its volumes and copies, and when a task must wait."""

from dataclasses import replace

import pytest

from core.model import CopyKind, Meta, Task, TaskState, VolumeClaim, VolumeHome
from core.settings.stops import StopReason
from tests.support.data.tasks import make_task
from worker.volumes.rules import (
    KEEP_TIME,
    Copy,
    CopyClocks,
    Marker,
    Step,
    is_obsolete,
    is_significant_change,
    must_wait,
    next_step,
    stopped_for_copies,
)

NEW = VolumeHome("v", "data", generation=2, is_home=True)
WRITTEN = replace(NEW, has_data=True)
INSTALLED = replace(WRITTEN, is_installed=True)
ELSEWHERE = replace(NEW, is_home=False)
NONE, OLDER, CURRENT, NEWER, OTHER = Marker(), Marker("v", 1), Marker("v", 2), Marker("v", 3), Marker("w", 1)


@pytest.mark.parametrize(
    ("home", "marker", "exists", "step"),
    [
        (INSTALLED, CURRENT, True, Step.NONE),
        (replace(WRITTEN, origin="complete"), CURRENT, True, Step.NONE),
        (INSTALLED, CURRENT, False, Step.MISSING),
        (INSTALLED, NONE, True, Step.MISSING),
        (INSTALLED, OLDER, True, Step.MISSING),
        (replace(INSTALLED, origin="complete"), NONE, False, Step.MISSING),
        (replace(WRITTEN, origin="complete"), OLDER, True, Step.INSTALL),
        (replace(WRITTEN, origin="absent"), OLDER, True, Step.MISSING),
        (WRITTEN, NONE, True, Step.ADOPT),
        (WRITTEN, OLDER, True, Step.ADOPT),
        (WRITTEN, NONE, False, Step.MISSING),
        (NEW, NONE, False, Step.CREATE),
        (replace(NEW, is_installed=True), NONE, False, Step.CREATE),
        (NEW, OTHER, True, Step.CREATE),
        (NEW, OLDER, True, Step.RENEW),
        (ELSEWHERE, OLDER, True, Step.SET_ASIDE),
        *((ELSEWHERE, marker, True, Step.NONE) for marker in (NONE, CURRENT, NEWER, OTHER)),
    ],
)
def test_next_step(home, marker, exists, step):
    assert next_step(home, marker, exists, {"complete"}) is step


NOW = 10 * KEEP_TIME
COPY = Copy("data", "c", at=1)
MIRROR = COPY._replace(kind=CopyKind.MIRROR)
PARTIAL = COPY._replace(kind=CopyKind.INCOMING, is_complete=False)


@pytest.mark.parametrize(
    ("copy", "home", "used_at", "is_deleted"),
    [
        *((COPY._replace(kind=kind), None, 0, kind is CopyKind.MIRROR) for kind in CopyKind),
        (COPY._replace(expires_at=NOW + 1), ELSEWHERE, 0, False),
        (COPY._replace(expires_at=NOW), ELSEWHERE, 0, True),
        (COPY._replace(expires_at=NOW), replace(WRITTEN, origin="c"), 0, False),
        (MIRROR, replace(INSTALLED, keeps_mirror=True), 0, False),
        (MIRROR, INSTALLED, 0, True),
        (PARTIAL, None, NOW - KEEP_TIME, True),
        (PARTIAL, None, NOW - KEEP_TIME + 1, False),
        (PARTIAL._replace(at=NOW - 1), None, 0, False),
    ],
)
def test_only_expired_abandoned_and_unneeded_copies_are_deleted(copy, home, used_at, is_deleted):
    assert is_obsolete(copy, home, used_at, NOW) is is_deleted


RUNNING = make_task("old", state=TaskState.RUNNING)


@pytest.mark.parametrize(
    ("other", "waits"),
    [
        (None, True),
        (RUNNING, True),
        (replace(RUNNING, service_id="an earlier deployment"), True),
        (replace(RUNNING, slot=2), False),
        (replace(RUNNING, service_name="other"), False),
        (replace(RUNNING, service_name="job", desired_state=TaskState.COMPLETE), False),
        (replace(RUNNING, slot=2, desired_state=TaskState.SHUTDOWN), True),
        (replace(make_task("old", state=TaskState.ORPHANED), slot=2), True),
    ],
)
def test_task_waits_for_predecessors_and_unwanted_tasks_unless_the_volume_is_shared(other, waits):
    assert must_wait(make_task(), VolumeClaim(), other) is waits
    assert not must_wait(make_task(), VolumeClaim(is_shared=True), other)


def test_only_first_sizes_and_large_changes_are_notable():
    assert is_significant_change(0, 4096)
    assert is_significant_change(10**9, 8 * 10**8)
    assert not is_significant_change(0, 0)
    assert not is_significant_change(4096, 8192)
    assert not is_significant_change(10**9, 105 * 10**7)


HOUR, DAY = KEEP_TIME // 24, KEEP_TIME


def _hours_kept(errors: dict[int, int], age: int = 0) -> int:
    """Return the daemon's hours until a copy is deleted. `errors` maps hours to the clock's errors from then on."""
    start, clocks, error = 1000 * DAY, CopyClocks(), errors.get(0, 0)
    at = start - age if age else start + error
    copy = Copy("data", "c", at=at, expires_at=at + KEEP_TIME)
    for hours in range(100):
        error = errors.get(hours, error)
        (now,) = clocks.times([copy], start + hours * HOUR + error, hours * HOUR).values()
        if is_obsolete(copy, None, 0, now):
            return hours
    raise AssertionError("the copy stays")


@pytest.mark.parametrize("errors", [{}, {1: 80 * DAY}, {1: -80 * DAY, 9: 0}, {0: -80 * DAY, 1: 0}, {0: 80 * DAY}])
def test_wrong_clock_does_not_shorten_the_time_of_a_copy(errors):
    assert _hours_kept(errors) == 24


@pytest.mark.parametrize(("error", "hours"), [(0, 20), (80 * DAY, 20), (-80 * DAY, 24)])
def test_copy_outlasts_a_start_with_a_wrong_clock(error, hours):
    assert _hours_kept({0: error, 1: 0}, age=4 * HOUR) == hours


def test_copy_that_expired_while_the_node_was_off_is_deleted_after_an_hour():
    assert _hours_kept({}, age=7 * DAY) == 1


def test_volume_counts_as_stopped_for_a_copy_until_it_has_a_new_task_or_generation():
    claims = (VolumeClaim("v", "data", 2),)
    stopped = Task("old", meta=Meta(created_at=1), volumes=claims, stop_reason=StopReason.VOLUME_MOVE)
    successor = Task("new", meta=Meta(created_at=2), volumes=claims)
    assert stopped_for_copies([INSTALLED], [stopped]) == ["data"]
    assert stopped_for_copies([INSTALLED], [successor, stopped]) == []
    assert stopped_for_copies([INSTALLED], [replace(stopped, stop_reason=StopReason.SCALED_DOWN)]) == []
    assert stopped_for_copies([replace(ELSEWHERE, generation=3)], [stopped]) == []
