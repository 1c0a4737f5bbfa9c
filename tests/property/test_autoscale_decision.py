"""The autoscaler's decision in a closed loop: each step changes the load of the tasks that the next decision sees."""

from collections.abc import Sequence
from itertools import pairwise
from math import ceil

from hypothesis import given
from hypothesis import strategies as st

from core.model.autoscale import Load
from core.settings.autoscale import READY_AFTER, Autoscale, Metric, Target
from manager.workloads.autoscaler.decision import Observation, Reading, Window, decide
from manager.workloads.autoscaler.readings import PERIOD

_UNREADY = READY_AFTER // PERIOD + 1
RECORDED = (0, 0.493, 1.024, 1.004, 1.003, 1.003, 1.342, 1.121, 1.006, 1.065, 0.995, 1.017, 0.967, 0.536, 0.007, 0, 0)
"""The CPUs that all tasks of a real service used in each period, in the first end-to-end test of autoscaling.

The peak is from the time when the service grew from two tasks to four.
"""


def follow(settings: Autoscale, replicas: int, curve: Sequence[float]) -> list[int]:
    """Return the number of replicas at the start and after each period. `curve` has the load of all tasks together.

    New tasks take their share at once, but count later. Samples lag, so they are from before a step down.
    """
    target, window, ages = settings.targets[Metric.CPU].value, Window(replicas), [_UNREADY] * replicas
    counts = [replicas]
    for period, total in enumerate(curve, 1):
        ready, count = sum(age >= _UNREADY for age in ages), len(ages)
        reading = Reading(Load("cpu", total / max(counts[-2:] if ready == count else [count]), target), ready)
        decision = decide(settings, Observation(count, [reading], count, count - ready), window, period * PERIOD)
        window, ages = decision.window, [*(age + 1 for age in ages), *[0] * decision.replicas][: decision.replicas]
        counts.append(decision.replicas)
    return counts


def steps_of(counts: Sequence[int]) -> list[tuple[int, int]]:
    """Return the period and the size of each step."""
    return [(period, after - before) for period, (before, after) in enumerate(pairwise(counts), 1) if after != before]


@st.composite
def services(draw: st.DrawFn) -> tuple[Autoscale, int]:
    minimum, start, maximum = sorted(draw(st.lists(st.integers(1, 60), min_size=3, max_size=3)))
    return Autoscale((minimum, maximum), cpu=Target(1), down_after=draw(st.integers(2, 20)) * PERIOD), start


loads = st.floats(0, 80)


@given(services(), st.lists(loads, max_size=80))
def test_any_load_keeps_the_range_the_step_limit_and_down_after(service: tuple[Autoscale, int], curve: list) -> None:
    settings, start = service
    counts, wait, grown_at = follow(settings, start, curve), settings.down_after // PERIOD, 0
    assert all(settings.minimum <= count <= settings.maximum for count in counts)
    for period, size in steps_of(counts):
        if size > 0:
            assert size <= max(4, counts[period - 1])
            grown_at = period
        else:
            assert period - grown_at > wait


@given(services(), loads)
def test_constant_load_settles_near_the_target_without_a_turn(service: tuple[Autoscale, int], load: float) -> None:
    settings, start = service
    counts = follow(settings, start, [load] * 120)
    assert len({size > 0 for _, size in steps_of(counts)}) <= 1
    assert len(set(counts[-40:])) == 1
    assert settings.within_range(ceil(load / 1.101)) <= counts[-1] <= settings.within_range(ceil(load / 0.899))


@given(services(), loads, st.lists(st.floats(0.96, 1.04), min_size=100, max_size=100))
def test_noise_never_makes_a_service_grow_after_it_has_shrunk(
    service: tuple[Autoscale, int], load: float, noise: list[float]
) -> None:
    sizes = [size for _, size in steps_of(follow(*service, [load * factor for factor in noise]))]
    assert not any(earlier < 0 < later for earlier, later in pairwise(sizes))


@given(loads, loads, st.integers(1, 9), st.integers(1, 9))
def test_peaks_that_return_within_down_after_cause_no_step_down(low: float, high: float, on: int, off: int) -> None:
    settings = Autoscale((1, 100), cpu=Target(1))
    counts = follow(settings, 1, ([high] * on + [low] * off) * 12)
    assert counts == sorted(counts)


@given(st.floats(0.05, 1), st.integers(2, 20))
def test_recorded_load_makes_a_service_grow_and_then_shrink_without_swinging(target: float, wait: int) -> None:
    settings = Autoscale((1, 30), cpu=Target(target), down_after=wait * PERIOD)
    counts = follow(settings, 1, [*RECORDED, *[0] * (wait + 2)])
    growing = [size > 0 for _, size in steps_of(counts)]
    assert growing == sorted(growing, reverse=True)
    # The load lasts three minutes. Steps wait for new tasks, so only the first two, to 5 and 10 tasks, are certain.
    assert max(counts) >= min(10, 1 / (1.101 * target))
    assert counts[-1] == 1
