"""Waits until a service has converged."""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple, Protocol

from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.lookups import sidecars_of
from pyswarm.client.progress.report import STATES, VERIFY, WARNING, Line, Report
from pyswarm.client.progress.verification import FAILURE_TIMEOUT, Verification, url_lines
from pyswarm.client.reads import Read
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.texts.findings import VOLUME, attention, findings_of, labelled
from pyswarm.client.texts.workloads import schedule_line
from pyswarm.client.workloads import main_of
from pyswarm.common import api
lazy from pyswarm.client.progress.convergence import Convergence
lazy from pyswarm.client.progress.job import JobProgress


class Wait(Protocol):
    """Tracks a service until it reaches a goal."""

    @property
    def converged(self) -> bool: ...

    def report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report: ...


def wait_until_converged(
    client: Client,
    before: api.ChangedService | None,
    reference: str,
    reporter: Reporter,
    unrelated: Collection[str] = (),
) -> None:
    """Wait until all tasks have the current spec and run stably. For a job, wait until it is done.

    `before` is the service before the change. An interrupt stops the wait, not the update. Raises OperationFailed
    if the update is paused or rolled back, the job fails, or the managers find an error.

    The wait includes the service's main service and sidecars. For a cron job, only report its next times.
    `unrelated` are kinds of findings that the change cannot cause, and that are left out.
    """
    # These imports take a while, and commands that do not wait need neither.
    retried = partial(across_restarts, advice=_hint(reference), warn=reporter.warn)

    def read(name: str) -> api.Service | None:
        return retried(lambda: unless_not_found(lambda: client.get(path_to("/services", name))))

    service: api.Service = retried(lambda: client.get(path_to("/services", reference)))
    name, main = service["Spec"]["Name"], main_of(service["Spec"])
    if "Cron" in service:
        report_schedules([service], reporter)
    elif main and read(main) is None:
        reporter.status(f"{name} waits for its main service {main}, which does not exist yet")
    elif main and "JobStatus" in service:
        reporter.status(f"{name} starts with the next run of {main}")
    elif "JobStatus" in service:
        wait_until_done(client, reference, lambda _: JobProgress(), reporter, verifies=True)
    else:
        group = {main or name, *retried(lambda: sidecars_of(client, main or name))}
        has_stopped = partial(_have_stopped, client, sorted(group))
        others = {other: Convergence(other, read(other), has_stopped) for other in sorted(group - {name})}
        wait = _GroupWait(client, Convergence(reference, before, has_stopped), others)
        wait_until_done(
            client, reference, lambda _: wait, reporter, verifies=True, members=list(others), unrelated=unrelated
        )


def _have_stopped(client: Client, services: Sequence[str]) -> bool:
    tasks = client.get("/tasks", {"filters": {"service": services}})
    return not any(task["Status"]["State"] in STATES for task in tasks)


def report_schedules(services: Iterable[api.Service], reporter: Reporter) -> None:
    """Report the next times of the cron jobs among `services`."""
    for service in services:
        if "Cron" in service:
            reporter.status(schedule_line(service))


class _GroupWait(NamedTuple):
    """Tracks a service and the `others` of its group, whose states it reads itself."""

    client: Client
    own: Wait
    others: Mapping[str, Wait]

    @property
    def converged(self) -> bool:
        return all(wait.converged for wait in (self.own, *self.others.values()))

    def report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        reports = {name: wait.report(*_read_service(self.client, name), now) for name, wait in self.others.items()}
        return group_report(self.own.report(service, status, now), reports)


def _hint(reference: str) -> str:
    return f"The change was accepted and continues in the cluster. Check it with `pyswarm service ps {reference}`."


def wait_until_done(
    client: Client,
    reference: str,
    begin: Callable[[api.Service], Wait],
    reporter: Reporter,
    verifies: bool = False,
    members: Sequence[str] = (),
    unrelated: Collection[str] = (),
) -> None:
    """Show the progress of a service until its report is `done`. `begin` creates the object that makes the reports.

    Unless `verifies` is set, only findings about volumes count. The findings of the services `members` count too.
    Those of the kinds `unrelated` never count.
    Raises OperationFailed for a report with an error, or if the daemon or the leader stays unavailable.
    """
    show = reporter.start_progress()
    wait: Wait | None = None

    def read() -> list[api.Finding]:
        found = read_findings(client, reference)
        for name in members:
            found += [{**item, "Message": f"{name}: {item['Message']}"} for item in read_findings(client, name)]
        found = [item for item in found if item["Kind"] not in unrelated]
        return [item for item in found if verifies or item["Kind"] == VOLUME]

    def poll() -> tuple[api.Service, Wait, Report]:
        service, status = _read_service(client, reference)
        own, now = wait or begin(service), time.monotonic()
        return service, own, verification.checked(own.report(service, status, now), now)

    verification = Verification(read, FAILURE_TIMEOUT)
    try:
        while True:
            service, wait, report = across_restarts(poll, _hint(reference), reporter.warn)
            has_ended = report.done or bool(report.error)
            shown = () if has_ended else verification.shown(is_up=wait.converged)
            show([*_warnings(service), *report.lines, *shown])
            if has_ended:
                return _conclude(reference, report, verification, reporter)
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        if wait is None or not wait.converged or verification.problems or verification.awaited_route:
            reporter.status("Operation continuing in background.")
            reporter.status(f"Use `pyswarm service ps {reference}` to check progress.")


def read_findings(client: Client, service: str) -> list[api.Finding]:
    """Return the findings about a service; none if it was removed."""
    return findings_of(unless_not_found(client.ask, findings_read(service)))


def findings_read(service: str) -> Read[api.Findings]:
    return Read(path_to("/pyswarm/services", service) + "/findings")


def _conclude(reference: str, report: Report, verification: Verification, reporter: Reporter) -> None:
    """Report the findings, and raise OperationFailed for the report's error."""
    for line in labelled(verification.causes if report.error else verification.remarks):
        reporter.warn(line)
    if report.error:
        raise OperationFailed(report.error)
    if verification.problems:
        reporter.status(f"{VERIFY}: Service {reference} is up to date, {attention(verification.problems)}")
    for line in url_lines(verification.urls):
        reporter.status(line)


def _warnings(service: api.Service) -> list[Line]:
    """Return the service's error, such as a port that a node cannot publish. The tasks may run despite the error."""
    return [Line(WARNING, service["Error"])] if service.get("Error") else []


def _read_service(client: Client, reference: str) -> tuple[api.Service, api.ServiceStatus]:
    """Return the service and its status."""
    service = client.get(path_to("/services", reference), {"insertDefaults": False})
    return with_statuses(client, [service])[service["Spec"]["Name"]]


def group_report(own: Report, others: Mapping[str, Report]) -> Report:
    """Return one service's report, with a line for each other member of its group. It is done when all are."""
    done = own.done and all(report.done for report in others.values())
    errors = [own.error, *(f"{name}: {report.error}" for name, report in others.items() if report.error)]
    end = next((index for index, line in enumerate(own.lines) if line.label == VERIFY), len(own.lines))
    lines = list(own.lines[:end])
    lines += [Line(name, report.summary) for name, report in others.items() if report.summary]
    lines += own.lines[end:] if done or not own.done else []
    return replace(own, lines=lines, done=done, error=next(filter(None, errors), ""))
