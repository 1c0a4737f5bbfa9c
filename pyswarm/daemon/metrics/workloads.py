"""The metrics of cron jobs and autoscaled services, which only the leader exports."""

from collections.abc import Iterable, Iterator, Sequence

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.clock import SECOND
from core.model import CronStatus, Service
from core.model.autoscale import AutoscaleStatus, Load
from core.settings.autoscale import Autoscale
from core.settings.cron import is_overdue
from core.settings.labels import STACK
from core.settings.service import settings_of
from manager.rules.tasks import replicas_of
from manager.workloads.autoscaler.decision import idle_loads

_LABELS = ("service_name", "stack")
_OF_SERVICES = {
    "cron_next_run_timestamp_seconds": "The next scheduled time; absent while the job is paused",
    "cron_paused": "Whether the schedule is paused",
    "cron_running": "Whether a run has begun and not ended",
    "cron_overdue": "Whether a scheduled time is over a minute late, or was missed and no run has begun since",
    "cron_overlaps": "Scheduled times in a row that found a run unfinished, and so were skipped or replaced it",
    "cron_last_success_timestamp_seconds": "When the last successful run ended; 0 if there is none",
    "cron_last_success_duration_seconds": "How long the last successful run took",
    "cron_last_run_failed": "Whether a run has failed or timed out since the last success; 0 while the job is stopped",
    "autoscale_min_replicas": "The lower end of the range",
    "autoscale_max_replicas": "The upper end of the range",
    "autoscale_replicas": "The present number of replicas; 0 while the service is stopped",
}
_OF_LOADS = {
    "autoscale_load": "The mean load of a ready task, in CPUs, bytes or requests per second; absent without samples",
    "autoscale_target": "The wanted load of a task, in the same unit",
}
_Values = Iterator[tuple[str, float]]


class WorkloadCollector(Collector):
    """`statuses` are the autoscaler's latest decisions, and `now` is in nanoseconds."""

    def __init__(self, services: Iterable[Service], statuses: Iterable[AutoscaleStatus], now: int) -> None:
        self._services = services
        self._loads = {status.service_id: status.loads for status in statuses}
        self._now = now

    def collect(self) -> Iterator[Metric]:
        families = {
            name: GaugeMetricFamily(f"swarm_{name}", text, labels=labels)
            for texts, labels in ((_OF_SERVICES, _LABELS), (_OF_LOADS, (*_LABELS, "metric")))
            for name, text in texts.items()
        }
        for service in self._services:
            for name, more, value in self._samples(service):
                families[name].add_metric((service.spec.name, service.spec.labels.get(STACK, ""), *more), value)
        yield from families.values()

    def _samples(self, service: Service) -> Iterator[tuple[str, Sequence[str], float]]:
        """Yield the name, the further labels and the value of each of the service's samples."""
        if service.cron is not None:
            yield from ((f"cron_{name}", (), value) for name, value in _of_cron(service, service.cron, self._now))
        elif settings := settings_of(service.spec).autoscale:
            yield from _of_autoscale(service, settings, self._loads.get(service.id, ()))


def _of_cron(service: Service, status: CronStatus, now: int) -> _Values:
    success = status.last_success
    if status.next_at:
        yield "next_run_timestamp_seconds", status.next_at / SECOND
    yield "paused", not status.next_at
    yield "running", status.is_running
    # A new leader drops the times that are past their deadline at once, so they are never late for long.
    yield "overdue", is_overdue(service, now) or (status.recently_missed is not None and status.next_at != 0)
    yield "overlaps", status.overlaps
    yield "last_success_timestamp_seconds", success.ended_at / SECOND if success else 0
    if success is not None:
        yield "last_success_duration_seconds", (success.ended_at - success.started_at) / SECOND
    yield "last_run_failed", status.recent_failure is not None and not service.is_stopped


def _of_autoscale(
    service: Service, settings: Autoscale, loads: Iterable[Load]
) -> Iterator[tuple[str, Sequence[str], float]]:
    yield "autoscale_min_replicas", (), settings.minimum
    yield "autoscale_max_replicas", (), settings.maximum
    yield "autoscale_replicas", (), 0 if service.is_stopped else replicas_of(service)
    yield from (("autoscale_load", (load.metric,), load.value) for load in loads)
    yield from (("autoscale_target", (load.metric,), load.target) for load in idle_loads(settings, service.spec))
