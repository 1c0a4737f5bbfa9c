"""Progress of a stack's services. This module does no I/O.

A service counts as failed if it needs the user's help to reach its goal.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from pyswarm.client.progress.convergence import Convergence
from pyswarm.client.progress.job import JobProgress
from pyswarm.client.progress.report import MAX_IDLE_POLLS, Line, Report
from pyswarm.client.progress.verification import Verification
from pyswarm.client.texts.findings import attention
from pyswarm.client.workloads import main_of
from pyswarm.common import api

_ROLLED_BACK = "rollback_completed"
_ONE_SHOT_TRIES = 3


@dataclass
class ServiceProgress:
    """Progress of one service. `before` is the service before the change; None if the service is new.

    If the user has requested a rollback (`is_rollback`), a rollback is no failure. A service with `is_one_shot` is done
    only when its tasks have ended with exit code 0.
    """

    name: str
    before: api.Service | None = None
    is_rollback: bool = False
    is_one_shot: bool = False
    done: bool = field(default=False, init=False)
    error: str = field(default="", init=False)
    is_error_generic: bool = field(default=False, init=False)
    """Whether `error` names no cause, because the service's findings have it."""
    text: str = field(default="", init=False)
    """The text of the last line."""
    verification: Verification = field(default_factory=lambda: Verification(list), init=False)
    """The caller replaces it with one that reads the service's findings."""
    _wait: Convergence | JobProgress | None = field(default=None, init=False)
    _is_open: bool = field(default=False, init=False)
    """Whether the service is a one-shot that has not completed."""
    _blocked_polls: int = field(default=0, init=False)
    """The number of successive polls with an obstacle. The service fails only at MAX_IDLE_POLLS, because an obstacle
    may go away."""

    @property
    def is_up(self) -> bool:
        """Whether all tasks run, or the job is complete."""
        return self._wait is not None and self._wait.converged and not self.error and not self._is_open

    def line(self, service: api.Service, status: api.ServiceStatus, now: float) -> Line:
        """Update the progress, and return the line to show. `now` is in seconds of a monotonic clock."""
        if runs_later := _runs_later(service):
            self.done = True
            self.text = runs_later
            return Line(self.name, self.text)
        report = self._verified_report(service, status, now)

        obstacle = service.get("Blocked", "")
        if not obstacle and report.done:
            obstacle = self._new_error(service)
        self._blocked_polls = self._blocked_polls + 1 if obstacle else 0

        self.error = report.error or self._rolled_back(service)
        self.is_error_generic = report.is_error_generic
        if not self.error and self._blocked_polls >= MAX_IDLE_POLLS:
            self.error = obstacle
        self.done = report.done and not self.error and not obstacle
        self.text = self._text(report, obstacle, _waits_for_health_check(service, status))
        return Line(self.name, self.text)

    def _verified_report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        """Return the progress of the tasks, checked against the service's findings."""
        is_job = "JobStatus" in service
        if self._wait is None:
            self._wait = JobProgress() if is_job else Convergence(self.name, self.before)
        report = self._wait.report(service, status, now)
        is_open = self.is_one_shot and not is_job and bool(status["Active"] or status["Done"] < status["Total"])
        if is_open:
            report = Report(report.lines, error=report.error or _repeated_failure(status))
        report = self.verification.checked(report, now)
        self._is_open = is_open
        return report

    def _text(self, report: Report, obstacle: str, waits_for_health_check: bool) -> str:
        if self.error:
            return "failed"
        if self.done and self.verification.problems:
            return f"up to date, {attention(self.verification.problems)}"
        if self.done:
            return "complete" if isinstance(self._wait, JobProgress) else "converged"
        if obstacle:
            return obstacle
        if self._is_open:
            return f"{report.summary}, waiting for it to complete"
        if self.is_up and self.verification.awaited_route:
            return f"{report.summary}, waiting for {self.verification.awaited_route}"
        if self._wait is not None and self._wait.converged:
            return f"{report.summary}, waiting to verify that they are stable"
        if waits_for_health_check and not any(line.is_error for line in report.lines):
            return f"{report.summary}, waiting for the health check"
        return report.summary

    def _new_error(self, service: api.Service) -> str:
        """Return the service's error, unless the service had this error before the change."""
        error = str(service.get("Error", ""))
        return "" if error == (self.before and self.before.get("Error")) else error

    def _rolled_back(self, service: api.Service) -> str:
        """Return an error if the update was rolled back, for example by another user; else an empty string."""
        status = service.get("UpdateStatus") or {}
        known = (self.before.get("UpdateStatus") or {}).get("StartedAt") if self.before else None
        is_new = status.get("State") == _ROLLED_BACK and status.get("StartedAt") != known
        return "the update was rolled back" if is_new and not self.is_rollback else ""


def _repeated_failure(status: api.ServiceStatus) -> str:
    """Return an error if the tasks of a one-shot have failed too often; else an empty string."""
    slots = (
        slot for slot in status.get("Slots", ()) if slot.get("Failures", 0) >= _ONE_SHOT_TRIES and slot.get("Error")
    )
    return next((f"failed {slot['Failures']} times: {slot['Error']}" for slot in slots), "")


def _runs_later(service: api.Service) -> str:
    """Return the text for a service that a change does not start; else an empty string."""
    if "Cron" in service:
        return "paused" if service["Cron"]["Paused"] else "scheduled"
    main = main_of(service["Spec"])
    return f"runs with {main}" if main and "JobStatus" in service else ""


def _waits_for_health_check(service: api.Service, status: api.ServiceStatus) -> bool:
    """Return whether the service has a health check, and one of its tasks is starting or not healthy yet."""
    check = service["Spec"].get("TaskTemplate", {}).get("ContainerSpec", {}).get("Healthcheck")
    is_checked = check.get("Test") != ["NONE"] if check else False
    return is_checked and any(slot["State"] == "starting" for slot in status.get("Slots", ()))


def warnings_of(services: Sequence[ServiceProgress]) -> list[Line]:
    """Return lines with the problems for which the services wait. Services that share a volume share its lines."""
    lines: list[Line] = []
    for progress in services:
        own = progress.verification.shown(progress.is_up, prefix=f"{progress.name}: ")
        lines += [line for line in own if line not in lines or line.is_detail]
    return lines
