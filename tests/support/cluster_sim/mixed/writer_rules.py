"""pyswarm interrupts or repeats no migration or cron run unasked, and starts no second writer.

The world's `VolumeRules` also check each start on a volume.
"""

from core.model import RestartCondition, Task
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.containers import End
from tests.support.cluster_sim.mixed.faults import JOB_WAIT, Faults
from tests.support.cluster_sim.mixed.specs import DATABASE, JOBS, MIGRATION, QUORUM, WORKER, label_of, place_of
from tests.support.cluster_sim.mixed.world import MixedWorld

_Run = tuple[str, str | int]
"""A job's name, and the id of the release or the scheduled time that has asked for the run."""


class WriterRules:
    def __init__(self, world: MixedWorld, announcements: Announcements, faults: Faults) -> None:
        self._world = world
        self._story = world.story
        self._announcements = announcements
        self._faults = faults
        self._runs: dict[str, _Run] = {}
        """The keys are the ids of tasks."""
        self._last_release = ""
        """The id of the release that has asked for the migration. Other changes of the service ask for no run."""
        self._spent: set[_Run] = set()
        """The runs that may not start again."""
        self._cancelled: set[str] = set()
        """The ids of the migration's tasks from before the last `stack cancel`."""
        world.containers.on_start.append(self._check_start)
        world.containers.on_end.append(self._check_end)

    def read(self, commit: Commit) -> None:
        for kind, item, _ in commit.events:
            if isinstance(item, Task) and kind is EventKind.CREATE and item.service_name in JOBS:
                mark = self._world.view.service(item.service_id).release
                self._last_release = mark.id if mark and item.service_name == MIGRATION else self._last_release
                self._runs[item.id] = item.service_name, item.scheduled_at or self._last_release

    def note_cancel(self) -> None:
        """Record a `stack cancel`. It stops the migration, also if the release has failed before."""
        self._cancelled = {task_id for task_id, (name, _) in self._runs.items() if name == MIGRATION}

    def _check_start(self, task: Task) -> None:
        name = task.service_name
        if name in JOBS:
            self._check_repetition(task)
        if name not in (*JOBS, WORKER, DATABASE, QUORUM):
            return
        for other in self._world.containers.of_service(name):
            if place_of(other) == place_of(task) and not self._may_run_twice(other):
                self._story.fail("a second writer starts", f"{label_of(task)} beside {label_of(other)}", name)

    def _may_run_twice(self, old: Task) -> bool:
        """Return whether the manual allows an overlap: with several replicas, or when a node is given up."""
        if old.service_name in JOBS:
            return self._faults.have_cut_off(old, JOB_WAIT)
        if old.service_name != WORKER:
            return False
        has_replicas = self._world.view.service(old.service_id).spec.replicas > 1
        return has_replicas or self._faults.have_cut_off(old) or self._announcements.has_second_copy(old)

    def _check_repetition(self, task: Task) -> None:
        if self._runs[task.id] in self._spent:
            self._story.fail("a job is repeated", label_of(task), task.service_name)
        self._spent.add(self._runs[task.id])

    def _check_end(self, task: Task, end: End) -> None:
        if task.service_name not in JOBS:
            return
        self._story.outcomes[f"{task.service_name} {end}"] += 1
        if end in (End.CRASHED, End.KILLED) and task.spec.restart.condition is not RestartCondition.NONE:
            self._spent.discard(self._runs[task.id])
        elif end is End.STOPPED and not self._may_stop(task):
            self._story.fail(f"a job is interrupted ({self._circumstance(task)})", label_of(task), task.service_name)

    def _may_stop(self, task: Task) -> bool:
        return task.id in self._cancelled or self._faults.have_cut_off(task, JOB_WAIT)

    def _circumstance(self, task: Task) -> str:
        """Return a hint at the cause, by which failures are grouped."""
        if operation := self._announcements.volume_operation_of(task):
            return operation
        return "after a rebalance" if self._world.view.service(task.service_id).rebalance else "another cause"
