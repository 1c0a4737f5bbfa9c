"""Decides how many replicas a service needs, with the formula and the numbers of Kubernetes' autoscaler."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from core.clock import SECOND
from core.model import Resources, ServiceSpec
from core.model.autoscale import Load
from core.settings.autoscale import Autoscale, Hold, Metric, describe_load

TOLERANCE = 0.1
"""A load within this fraction of its target changes nothing."""
_STEP = 4
"""One step may double the replicas, or add this number."""


class Reading(NamedTuple):
    load: Load
    tasks: int
    """The number of tasks of which `load` is the average; 0 if the metric has no samples."""


@dataclass(frozen=True, slots=True)
class Observation:
    replicas: int
    readings: Sequence[Reading]
    """One for each target."""
    tasks: int
    """The number of live tasks. It exceeds `replicas` during start-first and canary updates."""
    unready: int = 0
    """The tasks that have a node, but have not been healthy for long enough."""
    unplaced: int = 0
    """The tasks that wait for a node."""
    is_updating: bool = False


@dataclass(frozen=True, slots=True)
class Window:
    """The recent recommendations. A service shrinks only to the highest of them."""

    latest: int
    """It is valid until the next decision. The first one is the number of replicas, so a new leader waits too."""
    earlier: tuple[tuple[int, int], ...] = ()
    """Pairs of the time (ns) until which a recommendation was valid, and its number. The numbers descend."""

    def add(self, replicas: int, now: int, length: int) -> Window:
        kept = (item for item in self.earlier if item[1] > self.latest)
        return Window(replicas, tuple(item for item in (*kept, (now, self.latest)) if now < item[0] + length))

    @property
    def highest(self) -> int:
        return max([self.latest, *(replicas for _, replicas in self.earlier)])

    def last_need_of(self, replicas: int) -> int:
        """Return the time (ns) until which at least this number was recommended."""
        return max(until for until, number in self.earlier if number >= replicas)


class Decision(NamedTuple):
    replicas: int
    window: Window
    """The argument of the next decision."""
    reason: str = ""
    """Why the number changes."""
    hold: Hold | None = None
    """Why the number does not follow the load."""
    shrinks_at: int = 0
    """Set with `Hold.DOWN_AFTER`."""


def decide(settings: Autoscale, seen: Observation, window: Window, now: int) -> Decision:
    """Return the next number of replicas of a service that is not stopped."""
    current = seen.replicas
    if (allowed := settings.within_range(current)) != current:  # the range applies whatever the load
        return Decision(allowed, Window(allowed), f"the range is {settings.minimum}-{settings.maximum}")
    leading = max(seen.readings, key=lambda reading: (_recommendation(reading, seen), _ratio(reading)))
    wanted = settings.within_range(_recommendation(leading, seen))
    window = window.add(wanted, now, settings.down_after)
    if wanted > current and not seen.unplaced:  # more tasks do not help while some have no node
        return Decision(min(wanted, max(2 * current, current + _STEP)), window, describe_load(leading.load))
    if wanted >= current:
        return Decision(current, window, hold=_hold(settings, seen))
    if seen.is_updating:  # the load during an update is not the usual one
        return Decision(current, window, hold=Hold.UPDATING)
    if window.highest >= current:  # the tasks were needed a short time ago
        shrinks_at = window.last_need_of(current) + settings.down_after
        return Decision(current, window, hold=Hold.DOWN_AFTER, shrinks_at=shrinks_at)
    return Decision(settings.within_range(window.highest), window, describe_load(leading.load))


def _ratio(reading: Reading) -> float:
    return reading.load.value / reading.load.target if reading.tasks else 0.0


def _recommendation(reading: Reading, seen: Observation) -> int:
    """Return the number of replicas that one metric needs.

    Tasks without a usable sample count as idle for growing, and as at the target for shrinking. So they never cause a
    step. Tasks without a node always count as idle, because the other tasks do their work.
    """
    if not reading.tasks:
        return seen.replicas
    size, used = max(seen.replicas, seen.tasks), _ratio(reading) * reading.tasks
    if used / size > 1 + TOLERANCE:
        return _round_up(seen.replicas * used / size)
    placed = max(reading.tasks, size - seen.unplaced)
    needed = used + placed - reading.tasks
    return min(seen.replicas, _round_up(needed)) if needed / placed < 1 - TOLERANCE else seen.replicas


def _round_up(number: float) -> int:
    return ceil(round(number, 6))  # 3 * 0.1 / 0.1 is slightly more than 3


def _hold(settings: Autoscale, seen: Observation) -> Hold | None:
    """Return why the number stays although the measured tasks are off their target; None if it is the right number."""
    ratio = max(map(_ratio, seen.readings))
    is_high = ratio > 1 + TOLERANCE
    if is_high and seen.replicas == settings.maximum:
        return Hold.MAXIMUM
    is_low = ratio < 1 - TOLERANCE and settings.within_range(_round_up(ratio * seen.replicas)) < seen.replicas
    if not (is_high or is_low) and all(reading.tasks for reading in seen.readings):
        return None
    if seen.unplaced and (is_high or seen.unplaced == seen.tasks):
        return Hold.UNPLACED
    return Hold.UNREADY if seen.unready else Hold.NO_SAMPLES


def idle_loads(settings: Autoscale, spec: ServiceSpec) -> list[Load]:
    """Return a load of 0 for each target. A percentage of a missing reservation gives a target of 0."""
    reserved = (spec.task.resources.reservations if spec.task.resources else None) or Resources()
    whole = {Metric.CPU: reserved.nano_cpus / SECOND, Metric.MEMORY: float(reserved.memory_bytes)}
    return [
        Load(metric.value, 0.0, whole[metric] * value / 100, whole[metric])
        if is_percentage
        else Load(metric.value, 0.0, value)
        for metric, (value, is_percentage) in settings.targets.items()
    ]
