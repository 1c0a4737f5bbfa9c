"""Decides whether the machine's CPUs have been saturated for minutes, with processes waiting."""

from collections import deque
from typing import NamedTuple

from worker.usage.sample import Machine

WINDOW_SECONDS = 300.0


class _Threshold(NamedTuple):
    busy: float
    """The used part of the CPUs' time during the window."""
    load: float
    """The load average of five minutes, for each CPU. Above 1, processes wait."""


_BEGIN = _Threshold(busy=0.9, load=1.5)
_END = _Threshold(busy=0.7, load=1.0)


class _Reading(NamedTuple):
    at: float
    cpu: float


class Saturation:
    def __init__(self) -> None:
        self._readings = deque[_Reading]()
        self._is_saturated = False

    def observe(self, machine: Machine, load: float, now: float) -> bool:
        """Take a measurement, and return whether the CPUs are saturated. `load` is the average of five minutes."""
        readings = self._readings
        readings.append(_Reading(now, machine.cpu))
        while len(readings) > 1 and now - readings[1].at >= WINDOW_SECONDS:
            readings.popleft()
        first = readings[0]
        if now - first.at < WINDOW_SECONDS:
            return False
        busy = (machine.cpu - first.cpu) / (now - first.at) / machine.cpus
        threshold = _END if self._is_saturated else _BEGIN
        self._is_saturated = busy >= threshold.busy and load / machine.cpus >= threshold.load
        return self._is_saturated
