"""Metrics of this node and of its tasks' containers, with cAdvisor's names and labels."""

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.clock import SECOND
from core.settings import labels
from worker.usage.counters import Counters, Interface
from worker.usage.sample import Sample, TaskCounters


class _Gauge(NamedTuple):
    help: str
    value: Callable[[Counters], float]


class _Total(_Gauge):
    """A value that never decreases while the container runs."""


_METRICS: Mapping[str, _Gauge] = {
    "container_cpu_usage_seconds_total": _Total("CPU time in seconds", lambda now: now.cpu / SECOND),
    "container_cpu_user_seconds_total": _Total("CPU time outside the kernel", lambda now: now.cpu_user / SECOND),
    "container_cpu_system_seconds_total": _Total("CPU time in the kernel", lambda now: now.cpu_system / SECOND),
    "container_cpu_cfs_periods_total": _Total("Periods of the CPU limit", lambda now: now.periods),
    "container_cpu_cfs_throttled_periods_total": _Total(
        "Periods in which the container had to wait because of its CPU limit", lambda now: now.throttled_periods
    ),
    "container_cpu_cfs_throttled_seconds_total": _Total(
        "Time in seconds that the container had to wait because of its CPU limit", lambda now: now.throttled / SECOND
    ),
    "container_memory_usage_bytes": _Gauge("Memory with cached files", lambda now: now.memory),
    "container_memory_working_set_bytes": _Gauge(
        "Memory without files that the kernel can free at once", lambda now: now.working_set
    ),
    "container_memory_rss": _Gauge("Memory of processes in bytes", lambda now: now.anonymous),
    "container_memory_cache": _Gauge("Cached files in bytes", lambda now: now.cache),
    "container_spec_memory_limit_bytes": _Gauge("Memory limit; 0 if there is none", lambda now: now.memory_limit),
    "container_fs_reads_bytes_total": _Total("Bytes read from disks", lambda now: now.disk_read),
    "container_fs_writes_bytes_total": _Total("Bytes written to disks", lambda now: now.disk_written),
}
_INTERFACE_METRICS: Mapping[str, tuple[str, Callable[[Interface], int]]] = {
    "container_network_receive_bytes_total": ("Bytes received", lambda interface: interface.received),
    "container_network_receive_errors_total": ("Errors while receiving", lambda interface: interface.receive_errors),
    "container_network_transmit_bytes_total": ("Bytes sent", lambda interface: interface.sent),
    "container_network_transmit_errors_total": ("Errors while sending", lambda interface: interface.send_errors),
}
_SWARM = "container_label_com_docker_swarm_"
_LABELS = (
    "id",
    "name",
    "image",
    f"{_SWARM}node_id",
    f"{_SWARM}service_id",
    f"{_SWARM}service_name",
    f"{_SWARM}task_id",
    f"{_SWARM}task_name",
    "container_label_com_docker_stack_namespace",
)
_NODE = ["/"]
"""The value of the label `id` for the whole node."""


class SampleCollector(Collector):
    """`now` is the time of the sample in seconds since the epoch."""

    def __init__(self, sample: Sample, now: float) -> None:
        self._sample = sample
        self._now = now
        self._tasks = [(_labels(task), task) for task in sample.tasks]

    def collect(self) -> Iterator[Metric]:
        machine = self._sample.machine
        yield GaugeMetricFamily("machine_cpu_cores", "CPUs of this node", machine.cpus)
        yield GaugeMetricFamily("machine_memory_bytes", "Memory of this node", machine.memory_total)
        of_node = {
            "container_cpu_usage_seconds_total": machine.cpu,
            "container_memory_working_set_bytes": machine.memory,
        }
        for name, metric in _METRICS.items():
            family = CounterMetricFamily if isinstance(metric, _Total) else GaugeMetricFamily
            found = family(name, metric.help, labels=_LABELS)
            if name in of_node:
                found.add_metric(_NODE, of_node[name])
            for own, task in self._tasks:
                found.add_metric(own, metric.value(task.counters))
            yield found
        yield from self._of_interfaces()
        yield from self._times()

    def _of_interfaces(self) -> Iterator[Metric]:
        for name, (text, value) in _INTERFACE_METRICS.items():
            found = CounterMetricFamily(name, text, labels=(*_LABELS, "interface"))
            for own, task in self._tasks:
                for interface in task.counters.interfaces:
                    found.add_metric([*own, interface.name], value(interface))
            yield found

    def _times(self) -> Iterator[Metric]:
        seen = GaugeMetricFamily("container_last_seen", "When the container was last seen", labels=_LABELS)
        started = GaugeMetricFamily("container_start_time_seconds", "When the container was started", labels=_LABELS)
        for own, task in self._tasks:
            seen.add_metric(own, self._now)
            if task.started_at:  # it is 0 until the first successful health check
                started.add_metric(own, task.started_at / SECOND)
        yield from (seen, started)


def _labels(found: TaskCounters) -> list[str]:
    """Return the values of `_LABELS`. `id` begins with `/docker/`, because dashboards filter by this prefix."""
    task = found.task
    return [
        f"/docker/{found.container_id}",
        task.name,
        task.spec.container.image,
        task.node_id,
        task.service_id,
        task.service_name,
        task.id,
        task.name,
        task.spec.container.labels.get(labels.STACK, ""),
    ]
