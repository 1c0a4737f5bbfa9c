"""Decides what the creation, update or rollback of a job starts, and checks the labels of cron jobs."""

from dataclasses import replace

from core.errors import InvalidArgument
from core.model import CronRun, CronStatus, JobStatus, Service, ServiceSpec
from core.settings.cron import CRON, FAMILY, PAUSED, SWARM_CRONJOB
from core.settings.one_offs import ONE_OFF
from core.settings.service import settings_of
from manager.rules.tasks import is_live, iteration_of
from manager.state.store import View
from manager.workloads.cron_runs import counted_from, with_new_run

_NEVER_COMPLETES = "a cron job starts and completes only at its scheduled times"


def check_cron(view: View, spec: ServiceSpec, service: Service | None) -> None:
    """Raise InvalidArgument for wrong cron labels, or for a new dependency on a cron job.

    `service` is the stored service; None for a new one.
    """
    for name in sorted(_awaited(spec) - (_awaited(service.spec) if service else set())):
        other = view.service_by_name(name)
        if other is not None and other.cron is not None:
            raise InvalidArgument(
                f"service {spec.name} cannot depend on {other.spec.name}, because {_NEVER_COMPLETES}: "
                "remove the dependency"
            )
    if FAMILY.checked(spec) is None:
        return
    if not spec.mode.is_job:
        raise InvalidArgument(
            f"service {spec.name} has the label {CRON}, but is not a job: create it with the mode replicated-job or "
            "global-job"
        )
    if settings_of(spec).sidecar is not None:
        raise InvalidArgument(
            f"service {spec.name} is a sidecar, so it runs whenever its main service does: move the labels {CRON}* to "
            "the main service"
        )
    if not spec.completions:
        raise InvalidArgument(
            f"the runs of {spec.name} would start no task: give it at least 1 replica; to stop its schedule, set the "
            f"label {PAUSED}=true"
        )
    if any(label.startswith(SWARM_CRONJOB) for label in spec.labels):
        raise InvalidArgument(
            f"service {spec.name} has the labels of two schedulers, so it would run twice: remove the labels "
            f"{SWARM_CRONJOB}*, or the labels {CRON}*"
        )
    for waiting in view.services():
        if waiting.wait_reason and spec.name.lower() in _awaited(waiting.spec):
            raise InvalidArgument(
                f"service {waiting.spec.name} waits for {spec.name}, but {_NEVER_COMPLETES}: first remove this "
                f"dependency, or leave out the label {CRON}"
            )


def _awaited(spec: ServiceSpec) -> set[str]:
    """Return the names of the dependencies, in lower case. A sidecar's main service is none: each task waits alone."""
    sidecar = settings_of(spec).sidecar
    return {item.service.lower() for item in spec.depends_on} - {sidecar.main.lower() if sidecar else ""}


def created_job(job: Service, now: int) -> Service:
    """Return a new job with its status. It runs at once, unless it is a cron job."""
    if (cron := settings_of(job.spec).cron) is None:
        return replace(job, job_status=JobStatus(last_execution=now))
    return counted_from(replace(job, job_status=JobStatus(), cron=CronStatus()), cron, now)


def updated_job(view: View, old: Service, new: Service, now: int, is_rollback: bool = False) -> Service:
    """Return the job to store. `new` is `old` with the new spec.

    An ordinary job runs again. A cron job runs only if an update has raised `force_update`. An update of a one-off job
    only renews its lease.
    """
    if ONE_OFF in old.spec.labels:
        if new.spec != old.spec:
            raise InvalidArgument(f"{old.spec.name} is a command of `stack run`, so it can only be removed")
        return old
    cron = settings_of(new.spec).cron
    if cron is None:
        return replace(new, job_status=JobStatus((iteration_of(old) or 0) + 1, now), cron=None)
    before = settings_of(old.spec).cron if old.cron is not None else None
    if before is not None and new.spec == old.spec:
        return old
    if old.cron is None:
        new = replace(new, cron=CronStatus(run=_unfinished_run(view, old)))
    if before is None or (before.schedule, before.is_paused) != (cron.schedule, cron.is_paused):
        new = counted_from(new, cron, now)
    if not (is_rollback or new.is_stopped) and new.spec.task.force_update > old.spec.task.force_update:
        new = with_new_run(new, now, now, is_manual=True)
    return new


def _unfinished_run(view: View, job: Service) -> CronRun | None:
    """Return the current run of an ordinary job, which continues when the job gets a schedule."""
    status = job.job_status or JobStatus()
    if not any(is_live(task) for task in view.tasks_of_service(job.id)):
        return None
    return CronRun(status.iteration, status.last_execution, status.last_execution, is_manual=True)
