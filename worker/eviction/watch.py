"""Watches the node's memory, and kills the build step or task that `rules` names."""

import asyncio
import os
import select
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import NamedTuple

from core.linux.cgroups import Cgroup, cgroup_of
from core.linux.inotify import NewEntries
from core.linux.priority import HIGHEST_OOM_SCORE, replace_oom_scores
from core.logs import logger
from core.model import RunOptions, Task
from core.settings.routes import is_router
from worker.eviction.kernel import BuildSteps, NodeMemory
from worker.eviction.rules import Blame, Consumer, Kill, Kind, Reading, Stalls, leading_score
from worker.tasks.task_manager import TaskManager
from worker.usage.meter import container_of, reserved_by

_PERIOD = 1.0
_SUSPECT_PERIOD = 0.25
_MARKING_PERIOD = 0.05
"""Seconds between two checks just after a build step has started."""
_SURVEY_SECONDS = 60.0
"""The tasks are measured this rarely while the node's use does not change."""
_SUSPECT_SECONDS = 60.0
_RELEASE_SECONDS = 0.5
"""The time in which a process that the kernel has killed returns its memory."""
_RECOVERY_SECONDS = 10.0
"""The minimum time between two evictions."""

Tasks = Callable[[], Iterable[TaskManager]]

log = logger("worker.eviction")


async def watch_memory(tasks: Tasks, evictions: Counter[str], report: Callable[[], None]) -> None:
    """Run a `MemoryWatch` until this call is cancelled. `report` is called on the event loop."""
    loop = asyncio.get_running_loop()
    with ExitStack() as stack:
        entries = stack.enter_context(closing(NewEntries()))
        stop = os.eventfd(0)
        stack.callback(os.close, stop)
        thread = stack.enter_context(ThreadPoolExecutor(1, "memory"))
        stack.callback(os.eventfd_write, stop, 1)
        watch = MemoryWatch(tasks, evictions, lambda: loop.call_soon_threadsafe(report), NodeMemory(), entries)
        await loop.run_in_executor(thread, watch.run, stop)


class _Suspect(NamedTuple):
    cgroup: Cgroup
    own_score: int
    score: int
    until: float


class MemoryWatch:
    """Counts the ended tasks in `evictions`, by service name. Calls `report` in a stall without a culprit."""

    def __init__(
        self, tasks: Tasks, evictions: Counter[str], report: Callable[[], object], node: NodeMemory, entries: NewEntries
    ) -> None:
        self._tasks = tasks
        self._evictions = evictions
        self._report = report
        self._node = node
        self._entries = entries
        self._steps = BuildSteps(entries)
        self._stalls = Stalls()
        self._blame = Blame()
        self._managers: dict[str, TaskManager] = {}
        """The tasks of the last survey, by cgroup."""
        self._suspect: _Suspect | None = None
        self._kill: Kill | None = None
        self._marking_until = 0.0
        self._paused_until = 0.0
        self._survey(node.read())

    def run(self, stop: int) -> None:
        """Repeat `check` until the descriptor `stop` is readable."""
        poll = select.poll()
        poll.register(stop, select.POLLIN)
        if self._entries.descriptor >= 0:
            poll.register(self._entries.descriptor, select.POLLIN)
        try:
            while stop not in dict(poll.poll(1000 * self.check())):
                pass
        finally:
            self._clear_suspect()

    def check(self) -> float:
        """Take a measurement, and act on it. Return the seconds until the next one."""
        now = self._node.read()
        self._stalls.observe(now)
        if self._stalls.is_emergency and now.at >= self._paused_until:
            self._end_stall(now)
            return _PERIOD
        self._follow_builds(now)
        self._follow_kills(now)
        self._follow_growth(now)
        if now.at < self._marking_until:
            return _MARKING_PERIOD
        return _SUSPECT_PERIOD if self._suspect else _PERIOD

    def _follow_builds(self, now: Reading) -> None:
        """Mark a new step repeatedly, because its first process joins the cgroup a moment after its creation."""
        if self._entries.take() and self._steps.find():
            self._marking_until = now.at + _PERIOD
        if now.at < self._marking_until:
            self._mark_steps()

    def _follow_kills(self, now: Reading) -> None:
        """After a kill by the kernel, end the culprit if it has survived."""
        cgroup = self._node.new_kill()
        if cgroup and self._kill is None and now.at >= self._paused_until:
            proved = tuple(path for path, manager in self._managers.items() if not manager.task.is_unproved)
            self._kill = Kill(now.at, cgroup.startswith(proved), self._surveyed.swap_used)
        if self._kill is None or now.at < self._kill.at + _RELEASE_SECONDS:
            return
        culprit = self._blame.survivor(now, self._measure(), self._kill)
        self._kill = None
        if culprit is not None:
            self._evict(culprit)

    def _follow_growth(self, now: Reading) -> None:
        """Record who uses what, and direct the kernel to a task that is taking the last memory."""
        if self._suspect is not None and now.at >= self._suspect.until:
            self._clear_suspect()
        if self._kill is not None:
            return  # the figures from before the kill must remain the last ones
        if now.differs_from(self._surveyed):
            self._mark_suspect(now, self._survey(now))
        elif now.at - self._surveyed.at >= _SURVEY_SECONDS:
            self._survey(now)

    def _end_stall(self, now: Reading) -> None:
        if culprit := self._blame.culprit(now, self._measure(), self._stalls.is_stuck):
            self._evict(culprit)
        else:
            self._paused_until = now.at + _RECOVERY_SECONDS
            log.warning("this node stalls for lack of memory, but no task is clearly to blame")
            self._report()

    def _evict(self, culprit: Consumer) -> None:
        manager = self._managers.get(culprit.cgroup)
        if manager is not None and not manager.evicted_memory:
            manager.evicted_memory = culprit.memory
            self._evictions[manager.task.service_name] += 1
        Cgroup(culprit.cgroup).kill()
        self._paused_until = self._node.read().at + _RECOVERY_SECONDS  # in a stall, the last reading can be old by now
        self._kill = None
        victim = f"task {manager.task.id} of {manager.task.service_name}" if manager else "a build step"
        log.warning("this node ran out of memory", ended=victim, bytes=culprit.memory)

    def _mark_suspect(self, now: Reading, consumers: Sequence[Consumer]) -> None:
        found = self._blame.culprit(now, consumers) if now.is_tight else None
        if found is None or found.kind is not Kind.TASK:  # the other kinds have the highest score already
            self._clear_suspect()
            return
        own_score = self._managers[found.cgroup].task.spec.container.oom_score_adj
        score = max(own_score, leading_score(found, now, consumers))
        if self._suspect is not None and self._suspect.cgroup.path == found.cgroup:
            score = self._suspect.score
        else:
            self._clear_suspect()
        self._suspect = _Suspect(Cgroup(found.cgroup), own_score, score, now.at + _SUSPECT_SECONDS)
        replace_oom_scores(self._suspect.cgroup.pids(), score, only=own_score)

    def _clear_suspect(self) -> None:
        if (suspect := self._suspect) is not None:
            replace_oom_scores(suspect.cgroup.pids(), suspect.own_score, only=suspect.score)
            self._suspect = None

    def _survey(self, now: Reading) -> list[Consumer]:
        self._surveyed = now
        consumers = self._measure()
        self._blame.observe(now, consumers)
        return consumers

    def _measure(self) -> list[Consumer]:
        self._managers = {
            cgroup.path: manager
            for manager in tuple(self._tasks())  # the event loop changes the collection
            if (container := container_of(manager)) and (cgroup := cgroup_of(container.pid, container.id))
        }
        self._steps.look_beside(self._managers)
        steps = [Consumer(step.path, Kind.BUILD, step.held_memory()) for step in self._mark_steps()]
        return [*steps, *(_consumer(cgroup, manager.task) for cgroup, manager in self._managers.items())]

    def _mark_steps(self) -> list[Cgroup]:
        """Give all build steps the highest OOM score, and return them. They have inherited the engine's low one."""
        steps = self._steps.find()
        for step in steps:
            replace_oom_scores(step.pids(), HIGHEST_OOM_SCORE)
        return steps


def _consumer(cgroup: str, task: Task) -> Consumer:
    reserved = reserved_by([task]).memory_bytes
    return Consumer(cgroup, _kind_of(task), Cgroup(cgroup).held_memory(), task.service_id, reserved)


def _kind_of(task: Task) -> Kind:
    container = task.spec.container
    if is_router(task) or container.oom_score_adj < 0 or (container.run_options or RunOptions()).oom_kill_disable:
        return Kind.PROTECTED
    return Kind.UNPROVED if task.is_unproved else Kind.TASK
