"""Finds the services that use up the node's memory, process ids or CPUs."""

import os
import time
from collections import Counter
from collections.abc import Sequence

from core.clock import SECOND
from core.model import Overload, Shortage
from core.model.status import CPU
from worker.pressure import Pressure
from worker.usage.consumers import TopConsumer, amounts_in, cpus_between
from worker.usage.meter import Meter
from worker.usage.reader import read_machine
from worker.usage.sample import Sample
from worker.usage.saturation import Saturation

_MIN_CPU_SECONDS = 10.0
"""The use of CPUs during a shorter time says too little."""


class Overloads:
    """Reads the counters of tasks only while the node is overloaded."""

    def __init__(self, meter: Meter, pressure: Pressure) -> None:
        self._meter = meter
        self._pressure = pressure
        self._saturation = Saturation()
        self._consumers: dict[str, TopConsumer] = {}
        self._cpu_sample: Sample | None = None
        """The sample from which the use of CPUs is measured, while they are saturated."""

    async def measure(self, shortages: Sequence[str]) -> tuple[Overload, ...]:
        """Take a measurement, and return the overloads. `shortages` are the last result of `Pressure`."""
        lacking = [kind for kind in (Shortage.MEMORY, Shortage.PIDS) if kind in shortages]
        resources: list[str] = [*lacking]
        _, load, _ = os.getloadavg()
        if self._saturation.observe(read_machine(), load, time.monotonic()):
            resources.append(CPU)
        else:
            self._cpu_sample = None
        self._consumers = {key: value for key, value in self._consumers.items() if key in resources}
        if not resources:
            return ()
        try:
            sample = await self._meter.sample()
        except RuntimeError:  # no process id is left for a thread, and the shortage must still be reported
            return self._reported(resources)
        for kind in lacking:
            self._observe(kind, amounts_in(sample, kind), self._pressure.totals[kind], sample.at)
        if CPU in resources:
            self._observe_cpus(sample)
        return self._reported(resources)

    def _observe_cpus(self, sample: Sample) -> None:
        before = self._cpu_sample
        if before is None:
            self._cpu_sample = sample
        elif sample.at - before.at >= _MIN_CPU_SECONDS:
            self._cpu_sample = sample
            self._observe(CPU, cpus_between(before, sample), sample.machine.cpus * SECOND, sample.at)

    def _observe(self, resource: str, amounts: Counter[str], total: int, now: float) -> None:
        self._consumers.setdefault(resource, TopConsumer(resource)).observe(amounts, total, now)

    def _reported(self, resources: Sequence[str]) -> tuple[Overload, ...]:
        return tuple(self._consumers[key].overload for key in resources if key in self._consumers)
