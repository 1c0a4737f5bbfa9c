"""Both sides meet the same events. What clients and operators notice differs exactly as the manual says."""

import inspect
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.beside_swarm.facts import Facts
from tests.e2e.beside_swarm.scenarios import SCENARIOS, Event, Scenario
from tests.e2e.beside_swarm.sides import Both, both_sides
from tests.support.swarm_differences import EVENTS, Comparison, check_rows, read_rows

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
_PAUSE = 5
_STEADY_LOOKS = 3
_PATIENCE = 90
"""The seconds in which an unlisted difference may still end, after the event's time for a reaction."""


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.events.__name__)
def test_pyswarm_differs_from_swarm_exactly_as_the_manual_says(scenario: Scenario) -> None:
    problems = []
    with both_sides(scenario.managers, scenario.workers) as both:
        for event in scenario.events(both):
            comparisons = _outcome(both, event)
            print(*comparisons, sep="\n", flush=True)
            problems += _problems(event, comparisons)
            for side in both:
                side.remember_containers()
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)


def test_each_event_of_the_manual_is_in_a_scenario() -> None:
    source = "".join(inspect.getsource(scenario.events) for scenario in SCENARIOS)
    assert [name for row in read_rows(EVENTS) for name in row.subjects if f'"{name}"' not in source] == []


def _outcome(both: Both, event: Event) -> list[Comparison]:
    """Look at both sides until they stay as the manual says, or until it is clear that they will not."""
    time.sleep(event.reaction)
    end = time.monotonic() + _PATIENCE
    looks = [_look(both, event)]
    while time.monotonic() < end:
        if looks[-_STEADY_LOOKS:] == [looks[-1]] * _STEADY_LOOKS and not _problems(event, looks[-1]):
            break
        time.sleep(_PAUSE)
        looks.append(_look(both, event))
    return looks[-1]


def _look(both: Both, event: Event) -> list[Comparison]:
    with ThreadPoolExecutor() as pool:
        swarm, pyswarm = pool.map(event.observe, both)
    return _compare(event.name, swarm, pyswarm)


def _compare(event: str, swarm: Facts, pyswarm: Facts) -> list[Comparison]:
    """Pair the facts that both sides have. If only one side's commands answer, the topic `commands` differs."""
    return [Comparison(event, topic, value, pyswarm[topic]) for topic, value in swarm.items() if topic in pyswarm]


def _problems(event: Event, comparisons: list[Comparison]) -> list[str]:
    return check_rows([row for row in read_rows(EVENTS) if event.name in row.subjects], comparisons)
