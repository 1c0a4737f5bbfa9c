"""Computes the progress of a job's current run. This module does no I/O.

The wording is the same as in Docker's command. If a job's failed tasks are not retried, Docker's command waits forever;
pyswarm reports an error.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from pyswarm.client.connection import Json
from pyswarm.client.formatting import natural_sort_key, short_id
from pyswarm.client.progress.rejections import Rejections
from pyswarm.client.progress.report import JOB, MAX_BARS, MAX_IDLE_POLLS, RANK, STATE_WIDTH, Line, Report, one_line

_COMPLETE = RANK["complete"]


@dataclass
class JobProgress:
    converged: bool = field(default=False, init=False)
    _idle_polls: int = field(default=0, init=False)
    _rejections: Rejections = field(default_factory=Rejections, init=False)

    def report(self, service: Json, tasks: Sequence[Json], nodes: Sequence[Json], now: float) -> Report:
        """Return the report for the current state. `tasks` may include tasks of earlier runs."""
        mode = service["Spec"]["Mode"].get("ReplicatedJob")
        iteration = _iteration(service["JobStatus"])
        tasks = [task for task in tasks if "JobIteration" in task and _iteration(task) == iteration]
        current = _current(tasks, "NodeID" if mode is None else "Slot")
        total = len(current) if mode is None else mode["TotalCompletions"]
        if mode is None and not current:
            return Report([Line(JOB, "waiting for tasks")])
        completed = sum(_rank(task) == _COMPLETE for task in current.values())
        active = sum(_rank(task) < _COMPLETE for task in current.values())
        lines = [Line(JOB, f"{completed:{len(str(total))}} out of {total} complete", completed, total)]
        if mode is not None:
            max_active = min(mode["MaxConcurrent"], total - completed)
            lines.append(Line("active tasks", f"{active:{len(str(mode['MaxConcurrent']))}} out of {max_active} tasks"))
        if total <= MAX_BARS:
            labels = {key: short_id(key) if mode is None else f"{int(key) + 1}/{total}" for key in current}
            lines += [_line(labels[key], current[key]) for key in sorted(current, key=natural_sort_key)]
        if completed >= total:
            self.converged = True
            return Report([*lines, Line("", "job complete")], done=True)
        failure = self._failure(current.values(), active, f"{completed} out of {total}")
        return Report(lines, error=failure or self._rejections.error(tasks))

    def _failure(self, tasks: Collection[Json], active: int, count: str) -> str:
        """Return an error if the run's failed tasks are not retried, else an empty string."""
        self._idle_polls = 0 if active or not tasks else self._idle_polls + 1
        if self._idle_polls < MAX_IDLE_POLLS:
            return ""
        reason = next((text for task in tasks if (text := task["Status"].get("Err", ""))), "no task is retried")
        return f"job failed: {count} tasks completed: {one_line(reason)}"


def _current(tasks: Sequence[Json], key: str) -> Mapping[str, Json]:
    """Return the current task of each slot or node. `key` is the field with the slot or node.

    All older tasks have ended, and ended tasks have the highest ranks. So the current task has the lowest rank.
    """
    found: dict[str, Json] = {}
    for task in sorted(tasks, key=_rank, reverse=True):
        if _rank(task):
            found[str(task.get(key, 0))] = task
    return found


def _iteration(holder: Json) -> int:
    return int(holder["JobIteration"].get("Index", 0))


def _rank(task: Json) -> int:
    return RANK.get(task["Status"]["State"], 0)


def _line(label: str, task: Json) -> Line:
    if error := task["Status"].get("Err", ""):
        return Line(label, one_line(error), is_error=True)
    return Line(label, task["Status"]["State"].ljust(STATE_WIDTH), _rank(task), _COMPLETE)
