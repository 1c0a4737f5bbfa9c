"""`Changes.repeat` runs its work while there is any, and sets no timer otherwise."""

import asyncio
from collections.abc import Callable
from random import Random

from core.changes import Changes
from tests.support.raft_sim.loop import SimulatedLoop

PERIOD = 2


def times_of_calls(changes_at: list[float], has_more: Callable[[float], bool] = lambda _: False) -> list[float]:
    """Return when a work of one second has begun, during a simulated hour."""
    loop, changes, calls = SimulatedLoop(Random(0)), Changes(), []
    start = loop.time()

    async def work() -> bool:
        calls.append(loop.time() - start)
        await asyncio.sleep(1)
        return has_more(calls[-1])

    with loop.running():
        for at in changes_at:
            loop.call_later(at, changes.notify)
        repeating = loop.create_task(changes.repeat(work, PERIOD))
        loop.run(3600)
        repeating.cancel()
        loop.run(0)
    return calls


def test_work_runs_once_if_nothing_changes() -> None:
    assert times_of_calls([]) == [0]


def test_change_after_a_rest_starts_the_work_at_once() -> None:
    assert times_of_calls([100]) == [0, 100]


def test_change_during_the_work_is_not_missed() -> None:
    assert times_of_calls([0.5]) == [0, 3]


def test_many_changes_cause_one_call_for_each_period() -> None:
    assert times_of_calls([100, 100.5, 101.5, 102.5]) == [0, 100, 103]


def test_unfinished_work_is_repeated_without_a_change() -> None:
    assert times_of_calls([], has_more=lambda now: now < 5) == [0, 3, 6]
