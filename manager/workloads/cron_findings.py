"""Finds what keeps a cron job from running at its times, and reports its failed runs."""

from collections.abc import Iterator

from core.errors import InvalidArgument
from core.model import CronResult, CronStatus, Service
from core.settings.cron import CRON, FAMILY, MAX_COUNTED, PAUSED, TIMEOUT, Cron, is_overdue, time_in_zone
from core.words import pluralize
from manager.finding import Code, Finding, Severity, severity_of_wait, whole_seconds
from manager.rules.tasks import host_of, is_eligible
from manager.rules.waits import may_still_run
from manager.state.store import View
from manager.workloads.cron_runs import MAX_CLOCK_SKEW

_SHORTER_RUNS = "make the job faster, or its schedule less frequent"


def of_cron_job(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield nothing for a service that has no schedule."""
    status, name = service.cron, service.spec.name
    if status is None:
        if CRON in service.spec.labels:
            message = f"the label {CRON} has no effect, because an earlier version of pyswarm has stored it"
            yield Finding(Code.CRON, Severity.WARNING, message, "update the service, or remove the label")
        return
    try:
        cron = FAMILY.read(service.spec.labels)
    except InvalidArgument as error:  # managers can have different zone databases
        yield Finding(Code.CRON, Severity.ERROR, f"this manager cannot run {name}: {error.message}")
        return
    if cron is not None:
        yield _next_time(service, status, cron, now)
        yield from _without_node(view, service, status)
        yield from _results(name, status, cron)
        yield from _overlaps(name, status, cron, now)
        yield from _missed(name, status, cron)
        yield from _stopping(view, service, status, now)


def _next_time(job: Service, status: CronStatus, cron: Cron, now: int) -> Finding:
    name = job.spec.name
    if cron.is_paused:
        resume = f"pyswarm service update --label-rm {PAUSED} {name}"
        return Finding(
            Code.CRON, Severity.NOTE, f"{name} is paused, so it runs only with --force", "to resume it", command=resume
        )
    time = _shown(status.next_at, cron)
    if is_overdue(job, now):
        message = f"the run of {time} is overdue by {whole_seconds(now - status.next_at)}"
        check = "see in `pyswarm node ls` whether the cluster has a leader, and compare the managers' clocks"
        return Finding(Code.CRON, Severity.ERROR, message, check)
    # After a step back, the last run's time lies ahead, and is not repeated.
    last_time = status.run.scheduled_at if status.run is not None and status.run.started_at <= now else 0
    if status.next_at > cron.schedule.next_after(max(now + MAX_CLOCK_SKEW, last_time)):
        message = f"{name} does not run before {time}, because a leader's clock was ahead"
        restart = f"correct the managers' clocks, then add the label {PAUSED}=true and remove it again"
        return Finding(Code.CRON, Severity.ERROR, message, restart)
    return Finding(Code.CRON, Severity.NOTE, f"the next run is at {time}")


def _without_node(view: View, job: Service, status: CronStatus) -> Iterator[Finding]:
    """Warn between the runs. During a run, its waiting tasks have their own findings."""
    if not status.is_running and not any(is_eligible(view, node, job) for node in view.nodes()):
        message = "no node satisfies the constraints and suits the image, so the next run cannot start a task"
        yield Finding(Code.CRON, Severity.WARNING, message, "correct the constraints, the nodes' labels or the image")


def _results(name: str, status: CronStatus, cron: Cron) -> Iterator[Finding]:
    success, failure = status.last_success, status.recent_failure
    if failure is not None:
        verb = "timed out" if failure.result is CronResult.TIMED_OUT else "failed"
        yield Finding(
            Code.CRON,
            Severity.WARNING if status.is_running else Severity.ERROR,
            f"the run of {_shown(failure.scheduled_at, cron)} has {verb}: {failure.message}",
            f"read `pyswarm service logs {name}`; to run the job now",
            command=_run_now(name),
        )
    if success is not None:
        yield Finding(Code.CRON, Severity.NOTE, f"the last success is the run of {_shown(success.scheduled_at, cron)}")


def _overlaps(name: str, status: CronStatus, cron: Cron, now: int) -> Iterator[Finding]:
    run, skipped, count = status.run, status.skipped, status.overlaps
    if run is None:
        return
    if skipped is not None and skipped.last > run.scheduled_at:
        if status.is_running:
            yield Finding(
                Code.CRON,
                Severity.WARNING,
                f"the run of {_shown(run.scheduled_at, cron)} has not ended after "
                f"{whole_seconds(now - run.started_at)}, so {count} {pluralize(count, 'time')} got no run",
                f"if it hangs, set the label {TIMEOUT}, or start a new run",
                command=_run_now(name),
            )
        else:
            message = f"the time {_shown(skipped.last, cron)} was skipped, because {skipped.reason}"
            yield Finding(Code.CRON, Severity.NOTE, message, _SHORTER_RUNS)
    elif count and not run.is_manual:
        message = f"{count} {pluralize(count, 'run')} in a row did not end before the next time, and had to stop"
        yield Finding(Code.CRON, Severity.WARNING, message, _SHORTER_RUNS)


def _missed(name: str, status: CronStatus, cron: Cron) -> Iterator[Finding]:
    if (missed := status.recently_missed) is None:
        return
    times = f"the time {_shown(missed.last, cron)} was"
    if missed.count > 1:
        more = " or more" if missed.count >= MAX_COUNTED else ""
        times = f"{missed.count}{more} times until {_shown(missed.last, cron)} were"
    message = f"{times} missed, because {missed.reason}"
    yield Finding(Code.CRON, Severity.WARNING, message, "to run the job now", command=_run_now(name))


def _run_now(name: str) -> str:
    return f"pyswarm service update --force {name}"


def _stopping(view: View, job: Service, status: CronStatus, now: int) -> Iterator[Finding]:
    if status.run is None or not status.is_running:
        return
    for task in view.tasks_of_service(job.id):
        if task.job_iteration != status.run.iteration and may_still_run(view, task):
            message = f"the run waits until a task of an earlier run has stopped on {host_of(view, task)}"
            yield Finding(Code.CRON, severity_of_wait(now - status.run.started_at), message)
            return


def _shown(time: int, cron: Cron) -> str:
    return time_in_zone(time, cron.timezone)
