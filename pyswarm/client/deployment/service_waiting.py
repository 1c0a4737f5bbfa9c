"""Waits until a service has converged."""

import time
from collections.abc import Callable, Sequence
from typing import Protocol

from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.progress.report import VERIFY, WARNING, Line, Report
from pyswarm.client.progress.verification import FAILURE_TIMEOUT, Verification, url_lines
from pyswarm.client.retry import INTERVAL, with_retries
from pyswarm.client.texts.findings import VOLUME, attention, findings_of, labelled


class Wait(Protocol):
    """Tracks a service until it reaches a goal."""

    @property
    def converged(self) -> bool: ...

    def report(self, service: Json, tasks: Sequence[Json], nodes: Sequence[Json], now: float) -> Report: ...


def wait_until_converged(client: Client, before: Json, reference: str, reporter: Reporter) -> None:
    """Wait until all tasks have the current spec and run stably. For a job, wait until it is done.

    `before` is the service before the change. An interrupt stops the wait, not the update. Raises OperationFailed
    if the update is paused or rolled back, the job fails, or the managers find an error.
    """
    # These imports take a while, and commands that do not wait need neither.
    from pyswarm.client.progress.convergence import Convergence
    from pyswarm.client.progress.job import JobProgress

    def begin(service: Json) -> Wait:
        return JobProgress() if "JobStatus" in service else Convergence(reference, before)

    wait_until_done(client, reference, begin, reporter, verifies=True)


def wait_until_done(
    client: Client, reference: str, begin: Callable[[Json], Wait], reporter: Reporter, verifies: bool = False
) -> None:
    """Show the progress of a service until its report is `done`. `begin` creates the object that makes the reports.

    Unless `verifies` is set, only findings about volumes count. Raises OperationFailed for a report with an error,
    or if the daemon or the leader stays unavailable.
    """
    show = reporter.start_progress()
    wait: Wait | None = None
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm service ps {reference}`."

    def read() -> list[Json]:
        found = with_retries(lambda: read_findings(client, reference), hint)
        return [item for item in found if verifies or item["Kind"] == VOLUME]

    verification = Verification(read, FAILURE_TIMEOUT)
    try:
        while True:
            service, tasks, nodes = with_retries(lambda: _read_state(client, reference), hint)
            wait = wait or begin(service)
            now = time.monotonic()
            report = verification.checked(wait.report(service, tasks, nodes, now), now)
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


def read_findings(client: Client, service: str) -> list[Json]:
    """Return the findings about a service; none if it was removed, or if the daemon has an earlier version."""
    return findings_of(unless_not_found(client.get, path_to("/pyswarm/services", service) + "/findings") or {})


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


def _warnings(service: Json) -> list[Line]:
    """Return the service's error, such as a port that a node cannot publish. The tasks may run despite the error."""
    return [Line(WARNING, service["Error"])] if service.get("Error") else []


def _read_state(client: Client, reference: str) -> tuple[Json, Sequence[Json], Sequence[Json]]:
    """Return the service, its tasks with the current spec, and the nodes."""
    service = client.get(path_to("/services", reference), {"insertDefaults": False})
    filters = {"service": {service["ID"]: True}, "_up-to-date": {"true": True}}
    return service, client.get("/tasks", {"filters": filters}), client.get("/nodes")
