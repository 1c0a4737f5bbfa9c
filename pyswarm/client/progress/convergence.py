"""Shows the status of a service until it has converged. This module does no I/O.

A service has converged when its update has ended and the desired number of tasks has run for the monitoring period.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, field

from core.words import pluralize
from pyswarm.client.progress.report import MAX_BARS, OVERALL, STATES, VERIFY, Line, Rejections, Report, slot_line
from pyswarm.client.texts.canary import progress_of
from pyswarm.client.texts.services import STOP_PHASES
from pyswarm.common import api

_DEFAULT_MONITOR = 5.0
_SECOND = 1e9
_SETTLED = ("running", "complete")
_PAUSED = {"paused": "service update paused", "rollback-paused": "service rollback paused"}


@dataclass
class Convergence:
    """`reference` is the service's name or id, as the user typed it.

    `before` is the service before the change, or None for a new service.
    """

    reference: str
    before: api.ChangedService | None = None
    has_stopped: Callable[[], bool] = field(default=lambda: False)
    """Returns whether no task runs any more. A service without replicas then needs no monitoring period."""
    _rollback_cause: str = field(default="", init=False)
    _canary: api.TaskSpec | None = field(default=None, init=False)
    """The TaskTemplate of the first canary update that was seen."""
    _converged_at: float | None = field(default=None, init=False)
    _total: int = field(default=0, init=False)
    """The desired number of tasks at the last poll. An autoscaler can change it during the wait."""
    _failed: bool = field(default=False, init=False)
    _rejections: Rejections = field(default_factory=Rejections, init=False)

    @property
    def converged(self) -> bool:
        return self._converged_at is not None

    def report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        """Return the progress. `status` must have slots. `now` is in seconds of a monotonic clock."""
        if status["Phase"] in STOP_PHASES:
            return Report([Line(OVERALL, "the service is stopped")], done=True)
        update = service.get("UpdateStatus") or {}
        earlier = (self.before.get("UpdateStatus") if self.before else None) or {}
        state = update.get("State", "")
        phase = status["Phase"]
        if phase in _PAUSED:
            return Report(error=f"{_PAUSED[phase]}: {status['UpdateFailure']}")
        if update.get("StartedAt") != earlier.get("StartedAt"):
            self._rollback_cause = status.get("UpdateFailure") or self._rollback_cause
        if self._rollback_cause and phase != "rolling-back":
            return Report([Line("rollback", "rollback completed")], error=self._rollback_cause)
        if report := self._of_canary(service, status):
            return report
        lines = []
        if state == "rollback_started" and update.get("Message"):
            lines.append(Line("rollback", update["Message"]))
        if "Global" in service["Spec"]["Mode"] and not status["Total"]:
            return Report([*lines, Line(OVERALL, "waiting for new tasks")])
        is_earlier_rollback = state == "rollback_completed" and update == earlier
        is_rollback = state.startswith("rollback") and not is_earlier_rollback
        lines += _lines(service, status, is_rollback)

        verified = self._verify(service, status, now)
        lines += verified.lines
        if verified.done and is_rollback:
            lines.append(Line("rollback", "rollback completed"))
        return Report(lines, done=verified.done, error=verified.error)

    def _verify(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        """Report whether the desired number of tasks has run for the monitoring period."""
        is_scaled = status["Total"] != self._total and "Replicated" in service["Spec"]["Mode"]
        self._total = status["Total"]
        if status["Done"] != status["Total"]:
            if self.converged and not is_scaled:
                self._failed = True
            self._converged_at = None
            lines = [Line(VERIFY, "Detected task failure")] if self._failed else []
            return Report(lines, error=_final_failure(status) or self._rejections.error(status))

        self._failed = False
        if self._converged_at is None:
            self._converged_at = now
        monitor = 0 if not status["Total"] and self.has_stopped() else _monitor(service)
        remaining = monitor - (now - self._converged_at)
        if remaining > 0 or status["Phase"] not in _SETTLED:
            return Report([Line(VERIFY, _countdown(remaining), logged=_countdown(monitor))])
        return Report([Line(VERIFY, f"Service {self.reference} converged")], done=True)

    def _of_canary(self, service: api.Service, status: api.ServiceStatus) -> Report | None:
        """Return the report while a canary update runs, or if a user has ended it without its tasks."""
        template = service["Spec"].get("TaskTemplate")
        if self._canary not in (None, template) and not self._rollback_cause:
            return Report(error="the canary was not promoted, because a user has rolled back or updated the service")
        if "Canary" not in service:
            return None
        self._canary, self._converged_at = template, None
        awaited = f"; waiting for {status['Awaits']}" if status.get("Awaits") else ""
        return Report([Line(OVERALL, progress_of(service["Canary"]) + awaited)])


def _countdown(seconds: float) -> str:
    return f"Waiting {max(math.ceil(seconds), 1)} seconds to verify that tasks are stable..."


def _final_failure(status: api.ServiceStatus) -> str:
    if status["Phase"] != "failed":
        return ""
    count, total = status["Abandoned"], status["Total"]
    first = next(slot for slot in status["Slots"] if slot.get("Abandoned"))
    return (
        f"{count} of {total} {pluralize(total, 'task')} ended and will not be restarted, because of the restart "
        f"policy. Result: {first.get('Error') or first['State']}"
    )


def _monitor(service: api.Service) -> float:
    """Return the monitoring period in seconds."""
    config = service["Spec"].get("UpdateConfig") or {}
    return config.get("Monitor", 0) / _SECOND or _DEFAULT_MONITOR


def _lines(service: api.Service, status: api.ServiceStatus, is_rollback: bool) -> list[Line]:
    total = status["Total"]
    count = f"{status['Done']} out of {total} tasks"
    slots = status.get("Slots", [])
    if total > MAX_BARS:
        slots = [slot for slot in slots if slot.get("Error")][:1]
    shown = (slot for slot in slots[:total] if slot.get("Error") or slot["State"] in STATES)
    lines = [slot_line(slot, total, "Global" in service["Spec"]["Mode"]) for slot in shown]
    return [Line(OVERALL, f"rolling back update: {count}" if is_rollback else count), *lines]
