"""Chooses the service that an overload names, and keeps this choice stable.

Each change of an overload costs a new session and a Raft entry.
"""

from collections import Counter
from dataclasses import replace

from core.model import Overload, Shortage
from core.model.status import CPU
from core.settings.task_limits import has_limit
from worker.usage.sample import Sample, TaskCounters

_LARGE_SHARE = 0.25
_STEP = 0.2
"""A share replaces the reported one only if it is larger by this much."""
FORGET_SECONDS = 300.0
"""A service stays named this long without a large share. So a task that was killed for its use is still named."""
PROLONGED_SECONDS = 3600.0


def amounts_in(sample: Sample, resource: str) -> Counter[str]:
    """Return the memory or the process ids of the tasks without a limit, by service id."""
    amounts = Counter[str]()
    for found in _unlimited(sample, resource):
        counters = found.counters
        amounts[found.task.service_id] += counters.working_set if resource == Shortage.MEMORY else counters.processes
    return amounts


def cpus_between(before: Sample, now: Sample) -> Counter[str]:
    """Return the average nano-CPUs of the tasks without a limit, by service id."""
    earlier = {found.container_id: found.counters.cpu for found in before.tasks}
    amounts = Counter[str]()
    for found in _unlimited(now, CPU):
        used = found.counters.cpu - earlier.get(found.container_id, found.counters.cpu)
        amounts[found.task.service_id] += int(used / (now.at - before.at))
    return amounts


def _unlimited(sample: Sample, resource: str) -> list[TaskCounters]:
    return [found for found in sample.tasks if not has_limit(found.task.spec, resource)]


class TopConsumer:
    """Has the report about one resource, from the beginning of its overload to the end."""

    def __init__(self, resource: str) -> None:
        self.overload = Overload(resource)
        self._named_at = 0.0
        self._confirmed_at = 0.0
        """The last time at which the named service had a large share."""

    def observe(self, amounts: Counter[str], total: int, now: float) -> None:
        """Update `overload` with what each service uses at present."""
        reported = self.overload
        large = {key: amount for key, amount in amounts.items() if amount >= _LARGE_SHARE * total}
        if reported.service_id in large:
            self._confirmed_at = now
        largest = Overload(reported.resource)
        if large:
            service_id = max(large, key=amounts.__getitem__)
            largest = Overload(reported.resource, service_id, large[service_id], total)
        if largest.share >= reported.share + _STEP or now - self._confirmed_at >= FORGET_SECONDS:
            self.overload = largest
            self._confirmed_at = now
        if self.overload.service_id != reported.service_id:
            self._named_at = now
        if reported.resource == CPU and self.overload.service_id:
            is_prolonged = self._confirmed_at - self._named_at >= PROLONGED_SECONDS
            self.overload = replace(self.overload, is_prolonged=is_prolonged)
