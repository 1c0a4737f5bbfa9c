"""How long a push waits for its copies."""

import math
from collections.abc import Callable, Sequence

from manager.images.push_watch import PushWatch

DAY = 24 * 3600
COPY_TIME = 500


def failure_time(stored: Callable[[int], dict[str, int]], copying: Sequence[str] = ("a", "b")) -> float:
    """Return the second in which a push fails. `stored` returns what the holders tell at a time."""
    watch = PushWatch(COPY_TIME, 0)
    for now in range(0, DAY, 10):
        watch.note_copying(copying, now)
        if watch.has_failed(now):
            return now
        watch.note_stored(stored(now), now)
    return math.inf


def test_push_waits_while_one_holder_receives_bytes():
    assert failure_time(lambda now: {"a": 0, "b": now}) == math.inf


def test_push_fails_two_minutes_after_the_last_byte():
    assert failure_time(lambda now: {"a": 0, "b": min(now, 5000)}) == 5130


def test_holder_that_does_not_tell_its_progress_gets_two_copy_times():
    assert failure_time(lambda now: {}) == 1010
    assert failure_time(lambda now: {"a": 0, "b": now} if now <= 3000 else {"a": 0}) == 4010


def test_holder_that_tells_its_progress_only_at_times_counts_as_working():
    assert failure_time(lambda now: {"a": now} if now % 900 == 0 else {}) == math.inf


def test_holder_that_goes_on_after_a_stall_counts_as_working():
    assert failure_time(lambda now: {"a": max(now, 1000), "b": min(now, 2000)}) == math.inf


def test_push_fails_soon_if_no_holder_is_copying():
    assert failure_time(lambda now: {}, copying=()) == 10
