"""The schedule and the runs of a cron job, in JSON. Docker's API lacks them."""

from itertools import islice

from core.model import CronResult, CronRun, CronStatus, DroppedTimes
from core.settings.cron import Cron
from core.settings.cron_times import Schedule
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.json_types import optional_time, show_time

_NEXT_TIMES = 3


def show_cron(settings: Cron, status: CronStatus) -> api.Cron:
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
            Run=_show_run(status.run) if status.run else None,
            PreviousRun=_show_run(status.previous) if status.previous else None,
            LastSuccess=_show_run(status.last_success) if status.last_success else None,
            LastFailure=_show_run(status.last_failure) if status.last_failure else None,
            Skipped=_show_dropped(status.skipped) if status.skipped else None,
            Missed=_show_dropped(status.missed) if status.missed else None,
        ),
        "Overlaps": status.overlaps,
    }


def result_name(result: CronResult) -> str:
    return result.name.lower().replace("_", "-")


def _show_times(schedule: Schedule, first: int) -> list[str]:
    return [show_time(at) for at in (first, *islice(schedule.times_after(first), _NEXT_TIMES - 1))]


def _show_run(run: CronRun) -> api.CronRun:
    return {
        "Iteration": run.iteration,
        "ScheduledAt": show_time(run.scheduled_at),
        "StartedAt": show_time(run.started_at),
        "Result": result_name(run.result),
        **omit_zero(EndedAt=optional_time(run.ended_at), Message=run.message, Manual=run.is_manual),
    }


def _show_dropped(times: DroppedTimes) -> api.DroppedTimes:
    return {
        "First": show_time(times.first),
        "Last": show_time(times.last),
        "Count": times.count,
        "Reason": times.reason,
    }
