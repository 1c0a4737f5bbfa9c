"""Shows the status of a job's current run. This module does no I/O.

The wording is the same as in Docker's command. If a job's failed tasks are not retried, Docker's command waits forever;
pyswarm reports an error.
"""

from dataclasses import dataclass, field, replace

from pyswarm.client.progress.report import JOB, MAX_BARS, RANK, Line, Rejections, Report, one_line, slot_line
from pyswarm.client.texts.services import STOP_PHASES
from pyswarm.common import api


@dataclass
class JobProgress:
    converged: bool = field(default=False, init=False)
    _rejections: Rejections = field(default_factory=Rejections, init=False)

    def report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        """`status` is the job's status, with slots."""
        if status["Phase"] in STOP_PHASES:
            return Report([Line(JOB, "the service is stopped")], done=True)
        mode, slots = service["Spec"]["Mode"].get("ReplicatedJob"), status.get("Slots", ())
        done, total = status["Done"], status["Total"]
        if mode is None and not total:
            return Report([Line(JOB, "waiting for tasks")])
        lines = [Line(JOB, f"{done:{len(str(total))}} out of {total} complete", done, total)]
        if mode is not None:
            active = f"{status['Active']:{len(str(mode['MaxConcurrent']))}}"
            lines.append(Line("active tasks", f"{active} out of {min(mode['MaxConcurrent'], total - done)} tasks"))
        if total <= MAX_BARS:
            lines += [replace(slot_line(slot, total, mode is None), total=RANK["complete"]) for slot in slots]
        if done >= total:
            self.converged = True
            return Report([*lines, Line("", "job complete")], done=True)
        if status["Phase"] == "failed":
            reason = next((slot["Error"] for slot in slots if slot.get("Error")), "no task is retried")
            return Report(lines, error=f"job failed: {done} out of {total} tasks completed: {one_line(reason)}")
        return Report(lines, error=self._rejections.error(status))
