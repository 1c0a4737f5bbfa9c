"""Determines whether a service has converged, and reports its progress.

A service has converged when its update has ended and the desired number of tasks has run for the monitoring period.
"""

import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from core.words import pluralize
from pyswarm.client.connection import Json
from pyswarm.client.formatting import natural_sort_key, seconds_of, short_id
from pyswarm.client.progress.rejections import Rejections
from pyswarm.client.progress.report import (
    ENDED,
    EXITED_WITH_0,
    MAX_BARS,
    MAX_IDLE_POLLS,
    OVERALL,
    RANK,
    STATE_WIDTH,
    STATES,
    VERIFY,
    Line,
    Report,
    one_line,
)
from pyswarm.client.texts.canary import progress_of

_DEFAULT_MONITOR = 5.0
_SECOND = 1e9
_WITHOUT_RESTART = ("none", "on-failure")
"""Restart policies that do not restart a task after exit code 0."""
_IN_PROGRESS = ("updating", "rollback_started")
_ROLLED_BACK = "update rolled back"
PAUSED = {"paused": "service update paused", "rollback_paused": "service rollback paused"}


@dataclass
class Convergence:
    """`reference` is the service's name or id, as the user typed it.

    `before` is the service before the change, or None for a new service.
    """

    reference: str
    before: Json = None
    _rollback_cause: str = field(default="", init=False)
    _task_error: str = field(default="", init=False)
    """The last error of a task with the spec of the change."""
    _canary: Json = field(default=None, init=False)
    """The TaskTemplate of the first canary update that was seen."""
    _converged_at: float | None = field(default=None, init=False)
    _desired: int = field(default=0, init=False)
    """The desired number of tasks at the last poll. An autoscaler can change it during the wait."""
    _failed: bool = field(default=False, init=False)
    _idle_polls: int = field(default=0, init=False)
    _rejections: Rejections = field(default_factory=Rejections, init=False)

    @property
    def converged(self) -> bool:
        return self._converged_at is not None

    def report(self, service: Json, tasks: Sequence[Json], nodes: Sequence[Json], now: float) -> Report:
        """`tasks` are the tasks with the current spec. `now` is in seconds of a monotonic clock."""
        update = service.get("UpdateStatus") or {}
        state, message = update.get("State", ""), update.get("Message", "")
        if state in PAUSED:
            return Report(error=_with_cause(f"{PAUSED[state]}: {message}", _last_error(tasks)))
        if error := self._rolled_back(update, tasks):
            return Report([Line("rollback", "rollback completed")], error=error)
        if report := self._of_canary(service):
            return report
        slots = _slots(service, tasks, nodes)
        desired = _desired_count(service, slots)
        running = sum(slot.running for slot in slots)
        lines = [Line("rollback", message)] if state == "rollback_started" and message else []
        if "Global" in service["Spec"]["Mode"] and not slots:
            return Report([*lines, Line(OVERALL, "waiting for new tasks")])
        is_earlier = state == "rollback_completed" and update == (self.before or {}).get("UpdateStatus")
        lines += _lines(slots, running, desired, is_rollback=state.startswith("rollback") and not is_earlier)
        is_scaled = desired != self._desired and "Replicated" in service["Spec"]["Mode"]
        self._desired = desired
        if running != desired:
            self._failed = self._failed or (self.converged and not is_scaled)
            self._converged_at = None
            failure = [Line(VERIFY, "Detected task failure")] if self._failed else []
            error = self._final_failure(slots, desired) or self._rejections.error(tasks)
            return Report([*lines, *failure], error=error)
        self._failed = False
        self._converged_at = now if self._converged_at is None else self._converged_at
        remaining = _monitor(service) - (now - self._converged_at)
        if remaining > 0 or state in _IN_PROGRESS:
            wait = f"Waiting {max(math.ceil(remaining), 1)} seconds to verify that tasks are stable..."
            return Report([*lines, Line(VERIFY, wait)])
        end = [Line(VERIFY, f"Service {self.reference} converged")]
        end += [Line("rollback", "rollback completed")] if state == "rollback_completed" and not is_earlier else []
        return Report([*lines, *end], done=True)

    def _of_canary(self, service: Json) -> Report | None:
        """Return the report while a canary update runs, or if a user has ended it without its tasks."""
        template = service["Spec"].get("TaskTemplate")
        if self._canary not in (None, template) and not self._rollback_cause:
            return Report(error="the canary was not promoted, because a user has rolled back or updated the service")
        if "Canary" not in service:
            return None
        self._canary, self._converged_at = template, None
        _, waiting, awaited = (service.get("UpdateStatus") or {}).get("Message", "").partition("; waiting")
        return Report([Line(OVERALL, progress_of(service["Canary"]) + waiting + awaited)])

    def _rolled_back(self, update: Json, tasks: Sequence[Json]) -> str:
        """Return why the managers have rolled back the change, once the rollback has ended; else an empty string."""
        _, found, cause = update.get("Message", "").partition(_ROLLED_BACK)
        earlier = (self.before or {}).get("UpdateStatus") or {}
        if found and update.get("StartedAt") != earlier.get("StartedAt"):
            self._rollback_cause = found + cause
        elif not self._rollback_cause:
            self._task_error = _last_error(tasks) or self._task_error
        has_ended = self._rollback_cause and update.get("State") == "rollback_completed"
        return _with_cause(self._rollback_cause, self._task_error) if has_ended else ""

    def _final_failure(self, slots: Sequence["_Slot"], desired: int) -> str:
        ended = [slot for slot in slots if slot.is_abandoned]
        self._idle_polls = self._idle_polls + 1 if ended else 0
        if self._idle_polls < MAX_IDLE_POLLS:
            return ""
        return (
            f"{len(ended)} of {desired} {pluralize(desired, 'task')} ended and will not be restarted, because of the "
            f"restart policy. Result: {ended[0].error}"
        )


@dataclass(frozen=True)
class _Slot:
    """The state of a slot's current task. In a global service, each node is a slot."""

    label: str
    state: str
    running: bool
    """Whether the task runs, or has ended with exit code 0 and is not restarted."""
    error: str
    """The last error of the slot's tasks; empty while a task runs."""
    is_abandoned: bool
    """Whether the tasks have failed and will not be restarted."""


def _slots(service: Json, tasks: Sequence[Json], nodes: Sequence[Json]) -> list[_Slot]:
    """Group tasks by slot or node. Tasks on nodes that are down or drained do not count.

    For a global service, nodes on which managers have stopped the service do not count either.
    """
    is_global = "Global" in service["Spec"]["Mode"]
    unusable = {node["ID"] for node in nodes if node["Status"]["State"] == "down" or _is_drained(node)}
    by_slot: dict[str, list[Json]] = {}
    for task in tasks:
        if task.get("NodeID") not in unusable and {task["DesiredState"], task["Status"]["State"]} <= RANK.keys():
            by_slot.setdefault(str(task.get("NodeID", "") if is_global else task.get("Slot", 0)), []).append(task)
    if is_global:
        by_slot = {node: found for node, found in by_slot.items() if not _is_stopped(found)}
    desired = len(by_slot) if is_global else _replicas(service)
    policy = service["Spec"].get("TaskTemplate", {}).get("RestartPolicy") or {}
    may_end = policy.get("Condition") in _WITHOUT_RESTART
    return [
        _slot(short_id(key) if is_global else f"{number}/{desired}", by_slot[key], may_end)
        for number, key in enumerate(sorted(by_slot, key=natural_sort_key), 1)
    ]


def _with_cause(message: str, cause: str) -> str:
    """Append `cause` unless `message` names one. A leader of an earlier version names only the failed task."""
    return f"{message}: {cause}" if cause and not re.search(r" task \S+[: ]", message) else message


def _is_drained(node: Json) -> bool:
    return bool(node.get("Spec", {}).get("Availability") == "drain")


def _is_stopped(tasks: Sequence[Json]) -> bool:
    """Return whether managers have stopped the newest task and want no new task, for example due to a constraint."""
    newest = max(tasks, key=_created_at)
    wants_none = all(task["DesiredState"] in ENDED for task in tasks)
    return wants_none and newest["Status"]["State"] == "shutdown" and not _reason(newest["Status"])


def _slot(label: str, tasks: Sequence[Json], may_end: bool) -> _Slot:
    """Return the state of the slot's current task.

    The current task is the one whose desired state comes first in `RANK`. If several tasks have this desired
    state, the one whose actual state comes first is the current task.

    If `may_end` is true, tasks that succeed are not restarted.
    """
    current = min(tasks, key=lambda task: (RANK[task["DesiredState"]], RANK[task["Status"]["State"]]))
    state = current["Status"]["State"]
    running = (state == "running" and current["DesiredState"] not in ENDED) or (may_end and state == "complete")
    # After a rollback, the slot also has tasks from before the update. Only the last one that ended counts.
    ended = sorted((task for task in tasks if task["Status"]["State"] in ENDED), key=_created_at)
    error = "" if running else current["Status"].get("Err") or _last_error(ended[-1:])
    has_ended = all({task["DesiredState"], task["Status"]["State"]} <= set(ENDED) for task in tasks)
    return _Slot(label, state, running, error, is_abandoned=bool(error) and has_ended)


def _last_error(tasks: Sequence[Json]) -> str:
    """Find the newest task that ended by itself. Return why it ended, or an empty string."""
    newest_first = sorted(tasks, key=_created_at, reverse=True)
    reasons = (_reason(task["Status"]) for task in newest_first if task["Status"]["State"] in ENDED)
    return next(filter(None, reasons), "")


def _created_at(task: Json) -> float:
    return seconds_of(task["CreatedAt"])


def _reason(status: Json) -> str:
    """Return why a task has ended, or an empty string if pyswarm stopped the task."""
    return str(status.get("Err") or (EXITED_WITH_0 if status["State"] == "complete" else ""))


def _replicas(service: Json) -> int:
    return int((service["Spec"]["Mode"]["Replicated"] or {}).get("Replicas", 1))


def _desired_count(service: Json, slots: Collection[_Slot]) -> int:
    return len(slots) if "Global" in service["Spec"]["Mode"] else _replicas(service)


def _monitor(service: Json) -> float:
    """Return the monitoring period in seconds."""
    config: Mapping[str, Json] = service["Spec"].get("UpdateConfig") or {}
    return config.get("Monitor", 0) / _SECOND or _DEFAULT_MONITOR


def _lines(slots: Sequence[_Slot], running: int, desired: int, is_rollback: bool) -> list[Line]:
    count = f"{running} out of {desired} tasks"
    lines = [Line(OVERALL, f"rolling back update: {count}" if is_rollback else count)]
    if desired > MAX_BARS:
        errors = [Line(slot.label, one_line(slot.error), is_error=True) for slot in slots if slot.error]
        return lines + errors[:1]
    for slot in slots[:desired]:
        if slot.error:
            lines.append(Line(slot.label, one_line(slot.error), is_error=True))
        elif slot.state in STATES:
            lines.append(Line(slot.label, slot.state.ljust(STATE_WIDTH), RANK[slot.state]))
    return lines
