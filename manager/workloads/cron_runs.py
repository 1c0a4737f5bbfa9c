"""Starts and ends the runs of cron jobs in their status. `JobOrchestrator` makes the tasks follow the status."""

from dataclasses import replace

from core.clock import SECOND
from core.model import CronResult, CronRun, CronStatus, DroppedTimes, JobStatus, Service, ServiceMode, Task, TaskState
from core.settings.cron import Cron
from core.settings.service import settings_of
from core.words import pluralize, shortened
from manager.rules.tasks import ended_by_itself, host_of, in_order, is_dead, iteration_of
from manager.state.store import Transaction, View
from manager.state.store.times import Step, moved

MAX_CLOCK_SKEW = 3600 * SECOND
"""A stored time that is further (ns) in the future comes from a wrong clock."""
_MAX_ERROR = 300


def status_of(job: Service) -> CronStatus:
    assert job.cron is not None
    return job.cron


def with_status(job: Service, **fields: object) -> Service:
    return replace(job, cron=replace(status_of(job), **fields))  # type: ignore[arg-type]


def counted_from(job: Service, cron: Cron, now: int) -> Service:
    """Return the job with its first scheduled time after `now`. Earlier times are neither run nor reported."""
    run = status_of(job).run
    # The previous leader's clock may have been ahead, and its time must not run again.
    after = run.scheduled_at if run is not None and now < run.scheduled_at < now + MAX_CLOCK_SKEW else now
    return with_status(job, next_at=0 if cron.is_paused or job.is_stopped else cron.schedule.next_after(after))


def realign_jobs(tx: Transaction, step: Step, now: int) -> None:
    """Give the jobs their next times after a step of the clock to `now`. `tx` has the times before the step."""
    for job in [service for service in tx.services() if service.cron is not None and service.cron.next_at]:
        if (cron := settings_of(job.spec).cron) is not None:
            after = moved(job, step)
            if (realigned := _realigned(after, cron, _rested_at(job, cron, step), now)) != after:
                tx.update(realigned)


def _rested_at(job: Service, cron: Cron, step: Step) -> int:
    """Return the time on the new clock before which the job must not run: it has just run, or was changed later."""
    run, changed_at = status_of(job).run, step.moved(job.meta.updated_at)
    if run is None:
        return changed_at
    return max(changed_at, step.moved(run.started_at) + cron.schedule.rest_after(run.started_at))


def _realigned(job: Service, cron: Cron, rested_at: int, now: int) -> Service:
    """Return the job with its next time on the new clock. A time that the step has jumped over stays due."""
    status = status_of(job)
    next_at = min(status.next_at, cron.schedule.next_after(now))
    next_at = max(next_at, cron.schedule.next_after(rested_at))
    if status.run is not None and next_at == status.run.scheduled_at:
        next_at = cron.schedule.next_after(next_at)
    return with_status(job, next_at=next_at, missed=_past(status.missed, now), skipped=_past(status.skipped, now))


def _past(times: DroppedTimes | None, now: int) -> DroppedTimes | None:
    return times if times is not None and times.last <= now else None


def with_new_run(job: Service, scheduled_at: int, now: int, is_manual: bool = False) -> Service:
    """Return the job with its next iteration. An unfinished run ends as replaced."""
    job = with_result(job, CronResult.REPLACED, "", now)
    iteration = (iteration_of(job) or 0) + 1
    run = CronRun(iteration, scheduled_at, started_at=now, is_manual=is_manual)
    return with_status(replace(job, job_status=JobStatus(iteration, now)), run=run, previous=status_of(job).run)


def with_result(job: Service, result: CronResult, message: str, now: int) -> Service:
    """Return the job with its run ended. Change nothing if the job does not run."""
    status = status_of(job)
    if status.run is None or not status.is_running:
        return job
    run = replace(status.run, ended_at=now, result=result, message=message)
    if result is CronResult.REPLACED:
        return with_status(job, run=run)
    if result is CronResult.STOPPED:
        return with_status(job, run=run, overlaps=0)
    if result is CronResult.SUCCEEDED:
        return with_status(job, run=run, last_success=run, overlaps=0)
    return with_status(job, run=run, last_failure=run, overlaps=0)


def with_result_of_tasks(view: View, job: Service, now: int) -> Service:
    """Return the job with its run ended. Call this when the run has no unfinished task, and needs no new one."""
    iteration = iteration_of(job)
    of_run = (
        [task for task in tasks if task.job_iteration == iteration and task.desired_state is not TaskState.REMOVE]
        for tasks in view.slots(job.id).values()
    )
    slots = [tasks for tasks in of_run if tasks]
    failed = [in_order(tasks)[-1] for tasks in slots if all(t.status.state is not TaskState.COMPLETE for t in tasks)]
    if failed:
        share = f"{len(failed)} of {len(slots)} {pluralize(len(slots), 'task')} failed; " if len(slots) > 1 else ""
        return with_result(job, CronResult.FAILED, share + _failure(view, failed[0]), now)
    if not slots and job.spec.mode is ServiceMode.GLOBAL_JOB:
        return with_result(job, CronResult.FAILED, "no node is ready, active and suitable for the job", now)
    return with_result(job, CronResult.SUCCEEDED, "", now)


def restored(job: Service, now: int) -> Service:
    """Return the job of a backup. Its run is not repeated, and the times since the backup may have run already."""
    job = with_result(job, CronResult.FAILED, "the cluster was restored from a backup made during this run", now)
    return job if (cron := settings_of(job.spec).cron) is None else counted_from(job, cron, now)


def is_kept(view: View, job: Service, task: Task) -> bool:
    """Return whether a task of an earlier run stays as history: that of the last runs, and of the last failure."""
    if job.cron is None or view.cluster is None:
        return False
    limit, failure = view.cluster.spec.task_history_limit, job.cron.last_failure
    age = (iteration_of(job) or 0) - (task.job_iteration or 0)
    return limit < 0 or age < limit or (failure is not None and failure.iteration == task.job_iteration)


def _failure(view: View, task: Task) -> str:
    if not task.node_id:
        return "a task was stopped before it had a node"
    host = host_of(view, task)
    if ended_by_itself(task):
        return f"on {host}: {shortened(task.status.err or task.status.message, _MAX_ERROR)}"
    if is_dead(task) and task.status.state is not TaskState.ORPHANED:
        return f"a task had to leave {host}"
    return f"node {host} went down or was removed, so the result of its task is unknown"
