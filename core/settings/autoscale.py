"""The labels `pyswarm.autoscale*`, which make a service's number of replicas follow its load."""

import re
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from core.clock import SECOND
from core.errors import InvalidArgument
from core.settings.label_families import Family, InvalidLabel, duration, invalid, setting
from core.units import format_size, parse_size
lazy from core.model.autoscale import Load

LABEL = "pyswarm.autoscale"
DOWN_AFTER = f"{LABEL}.down-after"
READY_AFTER = 30 * SECOND
"""A task's load counts once the task has been healthy for this time (ns), so that start-up load adds no tasks."""
MEMORY_WARNING = (
    "memory is a poor signal for autoscaling: many programs never return memory, so the service may never shrink"
)
_NUMBER = r"[0-9]{1,9}(?:\.[0-9]{1,9})?|\.[0-9]{1,9}"
_MOST_CPUS = 16
_LEAST_MEMORY = 2**20
"""Numbers beyond these two limits are probably percentages without their sign."""
_SHORTEST_WAIT = 30 * SECOND
"""For this time after a step, samples can still show the load from before it, and would cause a second step."""
_LONGEST_WAIT = 24 * 3600 * SECOND


class Metric(StrEnum):
    CPU = "cpu"
    MEMORY = "memory"
    REQUESTS = "requests"

    @property
    def label(self) -> str:
        return f"{LABEL}.{self}"


class Hold(StrEnum):
    """Why the number of replicas does not follow the load."""

    STOPPED = "stopped"
    """The service has 0 replicas."""
    NO_SAMPLES = "no-samples"
    """Ready tasks have no samples."""
    UNREADY = "unready"
    """Tasks are starting, or have not been healthy for long enough."""
    UNPLACED = "unplaced"
    """Tasks wait for a node."""
    UPDATING = "updating"
    DOWN_AFTER = "down-after"
    MAXIMUM = "maximum"


class Target(NamedTuple):
    """The wanted load of each task: CPUs, bytes, requests per second, or a percentage of the reservation."""

    value: float
    is_percentage: bool = False


def parse_range(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"([0-9]{1,9}) ?- ?([0-9]{1,9})", text)
    if match is None:
        raise invalid("range", text, "give the least and the most replicas, such as 2-10")
    minimum, maximum = int(match[1]), int(match[2])
    if minimum == 0:
        raise invalid("range", text, "a service without tasks has no load to measure, so use a minimum of at least 1")
    if minimum > maximum:
        raise invalid("range", text, "give the smaller number first, such as 2-10")
    return minimum, maximum


def _percentage(text: str) -> Target | None:
    match = re.fullmatch(rf"({_NUMBER}) ?%", text)
    return Target(float(match[1]), is_percentage=True) if match and float(match[1]) >= 1 else None


def _cpu(text: str) -> Target:
    if re.fullmatch(_NUMBER, text) and 0.001 <= float(text) <= _MOST_CPUS:
        return Target(float(text))
    if target := _percentage(text):
        return target
    advice = f"give a percentage of the reservation, such as 70%, or up to {_MOST_CPUS} CPUs per task, such as 0.5"
    raise invalid("target", text, advice)


def _memory(text: str) -> Target:
    with suppress(InvalidArgument, OverflowError):
        if (size := parse_size(text)) >= _LEAST_MEMORY:
            return Target(float(size))
    if target := _percentage(text):
        return target
    raise invalid("target", text, "give a percentage of the reservation, such as 80%, or a size, such as 400M")


def _requests(text: str) -> Target:
    if re.fullmatch(_NUMBER, text) and float(text) >= 0.01:
        return Target(float(text))
    raise invalid("target", text, "give the requests per second for each task, such as 100")


def _down_after(text: str) -> int:
    return duration("give a duration from 30s to 24h, such as 5m", text, least=_SHORTEST_WAIT, most=_LONGEST_WAIT)


@dataclass(frozen=True, slots=True)
class Autoscale:
    """It has at least one target. Durations are nanoseconds."""

    # fmt: off
    replicas: tuple[int, int] = setting(LABEL, parse_range, "min-max",
        "Let the number of replicas follow the load, within a range like 2-10.")
    cpu: Target | None = setting(Metric.CPU.label, _cpu, "target",
        "Wanted load of each task: CPUs like 0.5, or a share of the reservation like 70%.")
    memory: Target | None = setting(Metric.MEMORY.label, _memory, "target",
        "Wanted memory of each task: a size, or a share of the reservation like 80%.")
    requests: Target | None = setting(Metric.REQUESTS.label, _requests, "number",
        "Wanted requests per second of each task, through the service's routes.")
    down_after: int = setting(DOWN_AFTER, _down_after, "duration",
        "How long the load must be low before the service shrinks.", default="5m")
    # fmt: on

    def __post_init__(self) -> None:
        if not self.targets:
            example = f"{Metric.CPU.label}=0.5, {Metric.MEMORY.label}=400M or {Metric.REQUESTS.label}=100"
            raise InvalidLabel(LABEL, "it needs a target", example)

    @property
    def minimum(self) -> int:
        return self.replicas[0]

    @property
    def maximum(self) -> int:
        return self.replicas[1]

    @property
    def targets(self) -> dict[Metric, Target]:
        given = {Metric.CPU: self.cpu, Metric.MEMORY: self.memory, Metric.REQUESTS: self.requests}
        return {metric: target for metric, target in given.items() if target is not None}

    def within_range(self, replicas: int) -> int:
        return min(max(replicas, self.minimum), self.maximum)


FAMILY = Family(
    "autoscale",
    LABEL,
    Autoscale,
    missing=("it needs a range of replicas", f"{LABEL}=2-10"),
    examples=("--autoscale 2-10 --autoscale-cpu 0.5", "{replicas: 2-10, cpu: 0.5}"),
    removal="Remove the autoscaling, and keep the number of replicas.",
)
valid_autoscale = FAMILY.valid


def kept_replicas(settings: Autoscale, requested: int | None, current: int | None) -> int:
    """Return the number of replicas of an autoscaled service after a request. `current` is 0 for a new service.

    The requested number counts only if it stops the service or starts it. As in a spec, None is 1.
    """
    if requested == 0:
        return 0
    kept = requested if current == 0 else current
    return settings.within_range(1 if kept is None else kept)


def describe_load(load: Load) -> str:
    """Return a text such as `CPU 112 %, target 70 %` or `memory 512MiB, target 400MiB`."""
    value, target = (_amount(load, number) for number in (load.value, load.target))
    return f"{'CPU' if load.metric == Metric.CPU else load.metric} {value}, target {target}"


def _amount(load: Load, number: float) -> str:
    if load.reservation:
        return f"{round(100 * number / load.reservation, 0 if number >= load.reservation / 10 else 1):g} %"
    if load.metric == Metric.MEMORY:
        return format_size(round(number))
    return f"{round(number, 3):g}" if load.metric == Metric.CPU else f"{round(number, 2):g}/s"
