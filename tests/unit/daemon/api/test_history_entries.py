from core.clock import SECOND
from pyswarm.daemon.api.history.entries import Occurrence, Place, grouped
from pyswarm.daemon.api.history.service_changes import Step

FAILED, STARTED = Step("failed", "non-zero exit (1)"), Step("started")


def occurrence(seconds: int, step: Step, host: str, slot: str = "web.1") -> Occurrence:
    return Occurrence(seconds * SECOND, step, Place(f"{slot}-{seconds}", slot, f"{slot} on {host}"))


def shown(occurrences: list[Occurrence]) -> list[tuple[int, int, str, str]]:
    return [
        (entry.at // SECOND, entry.last_at // SECOND, entry.step.event, entry.details) for entry in grouped(occurrences)
    ]


def test_failures_take_one_line_if_only_some_starts_are_known_and_the_task_moves():
    failures = [occurrence(6 * index, FAILED, f"w{index % 3}") for index in range(1, 98)]
    starts = [occurrence(6 * index - 1, STARTED, f"w{index % 3}") for index in (1, 20, 40)]
    found = shown(sorted(failures + starts))
    assert found == [
        (5, 5, "started", "web.1 on w1"),
        (6, 582, "failed", "97 times, last web.1 on w1: non-zero exit (1)"),
    ]


def test_starts_are_shown_after_a_change_and_after_a_long_pause():
    events = [occurrence(1, FAILED, "w1"), Occurrence(2 * SECOND, Step("changed"))]
    events += [occurrence(3, STARTED, "w1"), occurrence(4, FAILED, "w1")]
    events += [occurrence(5, STARTED, "w1"), occurrence(90, FAILED, "w1")]
    assert " ".join(event for _, _, event, _ in shown(events)) == "failed changed started failed started failed"
