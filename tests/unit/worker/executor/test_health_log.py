"""Which entry of a container's health log explains its state."""

import pytest

from worker.executor.docker.health import decisive_check


@pytest.mark.parametrize(
    ("is_running", "codes", "streak", "expected"),
    [
        (True, [0, 7], 1, 7),
        (True, [], 0, None),
        (False, [0, 1, 7], 2, 7),
        (False, [1, 7, 137], 3, 7),
        (False, [7, 7, 7, 7, 137], 20, 7),
        (False, [0, 137], 1, None),
    ],
)
def test_checks_during_the_stop_do_not_count(is_running: bool, codes: list[int], streak: int, expected: int | None):
    state = {"Running": is_running, "Health": {"FailingStreak": streak, "Log": [{"ExitCode": code} for code in codes]}}
    assert (decisive_check(state, {"Retries": 2}) or {}).get("ExitCode") == expected
