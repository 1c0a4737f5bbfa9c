"""Follows the start of services in the target of a handover, and decides when it has succeeded or failed."""

from collections.abc import Mapping, Sequence

from pyswarm.client.migration.handover import is_active
from pyswarm.client.migration.state import ClusterState
from pyswarm.client.migration.tasks import is_live, is_wanted, running_tasks, wanted_count
from pyswarm.client.progress.report import Line, Report
from pyswarm.common import api

MAX_FAILURES = 3
STALL_LIMIT = 20.0
"""Seconds after which a service has failed if no node works on a task of it."""
_UNPLACED = ("new", "allocated", "pending")


class Startup:
    """Reports `done` once all tasks have run for `stable` seconds.

    Failures count only while no other service is in its first attempt, because they may depend on that service. With
    `launch_only`, it is enough that containers have started, whether they are healthy or not.
    """

    def __init__(self, names: Sequence[str], title: str, stable: float = 0.0, launch_only: bool = False) -> None:
        self._names, self._title, self._stable, self._launch_only = names, title, stable, launch_only
        self._earlier: set[str] | None = None
        """The tasks that had ended at the first report."""
        self._failed: dict[str, dict[str, api.Task]] = {name: {} for name in names}
        self._excused: set[str] = set()
        self._active_at: dict[str, float] = {}
        self._running: tuple[frozenset[str], float] = (frozenset(), 0.0)
        """The running tasks, and since when they are the same."""

    def report(self, cluster: ClusterState, now: float) -> Report:
        if gone := [name for name in self._names if not is_active(cluster, name)]:
            return Report(error=f"{gone[0]} was stopped, rolled back or removed in {self._title}")
        self._note_failures(cluster)
        waiting = [name for name in self._names if not self._is_up(cluster, name)]
        starting = [name for name in waiting if not self._failed[name] and _is_in_progress(cluster, name)]
        if starting and not self._launch_only:
            self._excused.update(task for tasks in self._failed.values() for task in tasks)
        for name in self._names:
            if starting or name not in waiting or name not in self._active_at or _is_in_progress(cluster, name):
                self._active_at[name] = now
        running = frozenset(task["ID"] for name in self._names for task in running_tasks(cluster, name))
        if waiting or running != self._running[0]:
            self._running = (running, now)
        lines = [Line(name, self._text(cluster, name, name in waiting)) for name in self._names]
        errors = (f"{line.label}: {line.text}" for line in lines if self._has_failed(line.label, now))
        return Report(lines, not waiting and now - self._running[1] >= self._stable, "\n".join(errors))

    def _note_failures(self, cluster: ClusterState) -> None:
        ended = {name: [task for task in cluster.tasks_of(name) if not is_live(task)] for name in self._names}
        if self._earlier is None:
            self._earlier = {task["ID"] for tasks in ended.values() for task in tasks}
        for name, tasks in ended.items():
            new = (task for task in tasks if task["ID"] not in self._earlier and task["Status"]["State"] != "shutdown")
            self._failed[name].update({task["ID"]: task for task in new})

    def _is_up(self, cluster: ClusterState, name: str) -> bool:
        if not self._launch_only:
            return len(running_tasks(cluster, name)) >= wanted_count(cluster, name)
        if any(task["Status"]["State"] != "rejected" for task in self._failed[name].values()):
            return True
        states = [task["Status"]["State"] for task in cluster.tasks_of(name) if is_wanted(task)]
        return sum(state in ("starting", "running") for state in states) >= wanted_count(cluster, name)

    def _has_failed(self, name: str, now: float) -> bool:
        slots = [task.get("Slot") or task.get("NodeID") for task in _without(self._failed[name], self._excused)]
        return (
            any(slots.count(slot) >= MAX_FAILURES for slot in set(slots)) or now - self._active_at[name] > STALL_LIMIT
        )

    def _text(self, cluster: ClusterState, name: str, is_waiting: bool) -> str:
        text = f"{len(running_tasks(cluster, name))} of {wanted_count(cluster, name)} tasks run in {self._title}"
        tasks = [*filter(is_wanted, cluster.tasks_of(name)), *reversed(self._failed[name].values())]
        error = next((task["Status"]["Err"] for task in tasks if task["Status"].get("Err")), "")
        return f"{text}: {error}" if error and is_waiting else text


def _is_in_progress(cluster: ClusterState, name: str) -> bool:
    states = (task["Status"]["State"] for task in cluster.tasks_of(name) if is_wanted(task))
    return any(state not in (*_UNPLACED, "running") for state in states)


def _without(tasks: Mapping[str, api.Task], ids: set[str]) -> list[api.Task]:
    return [task for task_id, task in tasks.items() if task_id not in ids]
