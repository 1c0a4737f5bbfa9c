"""The progress of a cron job. Times are nanoseconds since the epoch; 0 means no time."""

from dataclasses import dataclass
from enum import IntEnum


class CronResult(IntEnum):
    RUNNING = 0
    """The run has not ended. Its tasks may still wait for a node, or for the tasks of the previous run to stop."""
    SUCCEEDED = 1
    FAILED = 2
    TIMED_OUT = 3
    REPLACED = 4
    """Stopped for the next run, by the overlap policy `replace` or by `service update --force`."""
    STOPPED = 5
    """Ended by `pyswarm stop`."""


@dataclass(frozen=True, slots=True)
class CronRun:
    iteration: int = 0
    """The `job_iteration` of the run's tasks."""
    scheduled_at: int = 0
    """For a manual run, the time of the request."""
    started_at: int = 0
    ended_at: int = 0
    result: CronResult = CronResult.RUNNING
    message: str = ""
    """Why the run has failed or timed out."""
    is_manual: bool = False
    """Whether a user has started the run, and not the schedule."""


@dataclass(frozen=True, slots=True)
class DroppedTimes:
    """Consecutive scheduled times that got no run."""

    first: int = 0
    last: int = 0
    count: int = 0
    """At most `core.settings.cron.MAX_COUNTED`, which stands for this number or more."""
    reason: str = ""
    """A clause that can follow "because"."""


@dataclass(frozen=True, slots=True)
class CronStatus:
    next_at: int = 0
    """The earliest scheduled time that was neither run nor dropped; 0 while the job is paused."""
    run: CronRun | None = None
    """The current run, or else the last one."""
    previous: CronRun | None = None
    """The run before `run`. One log entry can end a run and start the next."""
    last_success: CronRun | None = None
    last_failure: CronRun | None = None
    """The last run that has failed or timed out."""
    skipped: DroppedTimes | None = None
    """The last time that the overlap policy `skip` has dropped."""
    missed: DroppedTimes | None = None
    """The last times that passed while the cluster could not start a run."""
    overlaps: int = 0
    """How many scheduled times have found a run unfinished, since a run last ended by itself or timed out."""

    @property
    def is_running(self) -> bool:
        return self.run is not None and self.run.result is CronResult.RUNNING

    @property
    def recent_failure(self) -> CronRun | None:
        """`last_failure`, unless a later run has succeeded."""
        failure, success = self.last_failure, self.last_success
        return None if failure and success and success.iteration > failure.iteration else failure

    @property
    def recently_missed(self) -> DroppedTimes | None:
        """`missed`, unless a later run has started."""
        return None if self.missed and self.run and self.run.scheduled_at > self.missed.last else self.missed
