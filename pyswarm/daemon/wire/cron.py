"""The schedule and the runs of a cron job, in JSON. Docker's API lacks them."""

from itertools import islice

from core.model import CronResult, CronRun, CronStatus, DroppedTimes
from core.settings.cron import Cron
from core.settings.cron_times import Schedule
from pyswarm.daemon.wire.json_types import Json, omit_none, omit_zero, show_time

_NEXT_TIMES = 3


def show_cron(settings: Cron, status: CronStatus) -> Json:
    """Return the field `Cron` of a service. The first of the `NextTimes` is in the past while the job is overdue."""
    return {
        "Schedule": settings.expression,
        "Timezone": settings.timezone,
        "Overlap": settings.overlap.value,
        "Deadline": settings.deadline,
        **omit_none(Timeout=settings.timeout),
        "Paused": settings.is_paused,
        "NextTimes": _show_times(settings.schedule, status.next_at) if status.next_at else [],
        **omit_none(
            Run=status.run and _show_run(status.run),
            PreviousRun=status.previous and _show_run(status.previous),
            LastSuccess=status.last_success and _show_run(status.last_success),
            LastFailure=status.last_failure and _show_run(status.last_failure),
            Skipped=status.skipped and _show_dropped(status.skipped),
            Missed=status.missed and _show_dropped(status.missed),
        ),
        "Overlaps": status.overlaps,
    }


def result_name(result: CronResult) -> str:
    return result.name.lower().replace("_", "-")


def _show_times(schedule: Schedule, first: int) -> list[str]:
    return [show_time(at) for at in (first, *islice(schedule.times_after(first), _NEXT_TIMES - 1))]


def _show_run(run: CronRun) -> Json:
    return {
        "Iteration": run.iteration,
        "ScheduledAt": show_time(run.scheduled_at),
        "StartedAt": show_time(run.started_at),
        "Result": result_name(run.result),
        **omit_zero(EndedAt=run.ended_at and show_time(run.ended_at), Message=run.message, Manual=run.is_manual),
    }


def _show_dropped(times: DroppedTimes) -> Json:
    return {
        "First": show_time(times.first),
        "Last": show_time(times.last),
        "Count": times.count,
        "Reason": times.reason,
    }
