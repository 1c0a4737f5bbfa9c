"""Describes what the cluster does to a service by itself: the runs of a cron job, and the steps of the autoscaler."""

from core.clock import SECOND
from core.model import AutoscaleStep, CronResult, CronRun, DroppedTimes, Service
from core.settings.cron import MAX_COUNTED, time_in_zone
from core.settings.service import settings_of
from core.units import format_duration
from pyswarm.daemon.api.history.service_changes import Step

Record = tuple[str, CronRun | DroppedTimes | AutoscaleStep]
"""The name of an event, and what a service has stored about it."""

_RESULTS = {
    CronResult.SUCCEEDED: "succeeded",
    CronResult.FAILED: "failed",
    CronResult.TIMED_OUT: "timed out",
    CronResult.STOPPED: "was stopped with its service",
    CronResult.REPLACED: "was replaced by the next run",
}


def records_of(service: Service | None) -> list[Record]:
    """Return the ended runs, the dropped times and the autoscaler's step that the service has stored, oldest first."""
    if service is None:
        return []
    records: list[Record] = [("autoscaled", service.autoscale)] if service.autoscale else []
    if (cron := service.cron) is not None:
        runs = dict.fromkeys((cron.last_success, cron.last_failure, cron.previous, cron.run))
        records += [("run", run) for run in runs if run and run.result is not CronResult.RUNNING]
        records += [(name, times) for name, times in (("skipped", cron.skipped), ("missed", cron.missed)) if times]
    return sorted(records, key=time_of)


def new_records(old: Service | None, new: Service) -> list[Record]:
    known = records_of(old)
    return [record for record in records_of(new) if record not in known]


def time_of(record: Record) -> int:
    """Return when the event happened (ns). For dropped times, this is the last of them."""
    _, item = record
    if isinstance(item, CronRun):
        return item.ended_at
    return item.last if isinstance(item, DroppedTimes) else item.at


def record_step(service: Service, record: Record) -> Step:
    """Return the event with its details. Times are in the time zone of the service's schedule."""
    event, item = record
    if isinstance(item, AutoscaleStep):
        return Step(event, f"{item.before} -> {item.after}: {item.reason}")
    settings = settings_of(service.spec).cron
    zone = settings.timezone if settings else "UTC"
    return Step(event, _run_text(item, zone) if isinstance(item, CronRun) else _dropped_text(item, zone))


def _run_text(run: CronRun, zone: str) -> str:
    name = f"the {'manual ' * run.is_manual}run of {time_in_zone(run.scheduled_at, zone)}"
    took = format_duration(round(max(0, run.ended_at - run.started_at) / SECOND) * SECOND)
    return ": ".join(filter(None, (f"{name} {_RESULTS[run.result]} after {took}", run.message)))


def _dropped_text(times: DroppedTimes, zone: str) -> str:
    first, last = time_in_zone(times.first, zone), time_in_zone(times.last, zone)
    count = f"{times.count} or more" if times.count >= MAX_COUNTED else times.count
    runs = f"the run of {last}" if times.count == 1 else f"{count} runs from {first} to {last}"
    return f"{runs}, because {times.reason}"
