"""Runs one task manager for each task that is assigned to this node."""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping
from dataclasses import replace
from typing import Any

from core.clock import SECOND, Clock
from core.logs import logger
from core.model import Task, TaskState, TaskStatus
from worker.database import Database
from worker.executor import Controller, Executor, machine
from worker.task_errors import TemporaryError
from worker.tasks.groups import Groups
from worker.tasks.reporter import Reporter
from worker.tasks.task_manager import RETRY_DELAY, TaskManager

ASSIGNMENT_WAIT = 2.0
"""The maximum time in seconds that a request for a task's log waits for the task's assignment."""
BRIEF_STATE = 0.1
"""A state before STARTING is reported only if it lasts this long (s). Each report is an entry of the Raft log."""

log = logger("worker")


class Worker:
    """A task that has ended is kept until the leader removes it."""

    def __init__(
        self,
        executor: Executor,
        database: Database,
        reporter: Reporter,
        clock: Clock,
        shortage: Callable[[], str] = str,
    ) -> None:
        self._executor = executor
        self._database = database
        self._reporter = reporter
        self._clock = clock
        self._shortage = shortage
        self.early_ends: Counter[str] = Counter()
        """How many tasks of each service have ended before the cluster's managers stopped them, since the
        daemon's start. The keys are the services' names. Completed tasks of jobs do not count."""
        self.kills: Counter[str] = Counter()
        """How many tasks of each service were killed after their grace period, since the daemon's start."""
        self._managers: dict[str, TaskManager] = {}
        self._groups = Groups()
        self._removing: set[str] = set()
        self._background: set[asyncio.Task[None]] = set()
        self._sweeper: asyncio.Task[None] | None = None
        self._task_added = asyncio.Event()
        self.has_assignments = False
        """False while the tasks are only those of the database."""

    @property
    def tasks(self) -> Mapping[str, TaskManager]:
        return self._managers

    def statuses(self) -> dict[str, TaskStatus]:
        return {key: manager.status for key, manager in self._managers.items()}

    async def controller(self, task_id: str) -> Controller | None:
        """Return the task's controller, or None if the task is not assigned within `ASSIGNMENT_WAIT`."""
        try:
            async with asyncio.timeout(ASSIGNMENT_WAIT):
                while task_id not in self._managers:
                    self._task_added.clear()
                    await self._task_added.wait()
        except TimeoutError:
            return None
        return self._managers[task_id].controller

    def resume(self) -> None:
        stored = self._database.tasks()
        self._executor.resume([task.id for task, _ in stored])
        for task, status in stored:
            if task.id not in self.tasks:  # an earlier call may have failed
                self._add(task, status)

    def assign(self, tasks: Collection[Task], kept: Collection[str] = ()) -> None:
        """Add or change `tasks`, keep the tasks with the ids `kept` as proved ones, and remove all other tasks."""
        self.has_assignments = True
        assigned = {*kept, *(task.id for task in tasks)}
        known = (self._managers[key].task for key in kept)
        proved = [replace(task, is_unproved=False) for task in known if task.is_unproved]
        self.update([*tasks, *proved], [key for key in self._managers if key not in assigned])
        if self._sweeper is None:
            self._sweeper = self._spawn(self._sweep())

    def update(self, tasks: Iterable[Task], removed: Iterable[str]) -> None:
        """Add or change `tasks`, and remove the tasks with the ids `removed`, if they exist."""
        for task in tasks:
            manager = self._managers.get(task.id)
            if manager is None:
                self._database.put_status(task.id, task.status)
                self._add(task, task.status)
            else:
                manager.update(task)
            self._database.put_task(self._managers[task.id].task)
        for task_id in removed:
            self._remove(task_id)

    def connect(self, task_ids: Iterable[str]) -> None:
        """Allow these tasks to start. All nodes of their networks have the tasks' addresses now."""
        for task_id in task_ids:
            if task_id in self._managers:
                self._managers[task_id].connect()

    def drain(self, task_ids: Iterable[str], timeouts: Mapping[str, int]) -> None:
        """Let these tasks wait longer for their release. Routers may still wait for their responses.

        `timeouts` has the time (ns) for which the stop signal of a task may wait for any open request.
        """
        for task_id, timeout in timeouts.items():
            if task_id in self._managers:
                self._managers[task_id].allow_requests(timeout / SECOND)
        for task_id in task_ids:
            if task_id in self._managers:
                self._managers[task_id].drain()

    def release(self, task_ids: Iterable[str]) -> None:
        """Allow these tasks to stop. No node sends new connections to them any more."""
        for task_id in task_ids:
            if task_id in self._managers:
                self._managers[task_id].release()

    async def remove_everything(self) -> None:
        """Call this when the node leaves the cluster."""
        self.assign(())
        while self._background:
            await asyncio.wait(self._background)

    async def close(self) -> None:
        """Stop the task managers, but leave the containers as they are."""
        for job in self._background:
            job.cancel()
        if self._background:
            await asyncio.wait(self._background)
        await asyncio.gather(*(manager.close() for manager in self._managers.values()))

    def _add(self, task: Task, status: TaskStatus) -> None:
        controller = self._executor.controller(replace(task, status=status))
        manager = TaskManager(task, status, controller, self._clock, self._on_status, self._groups, self._shortage)
        self._managers[task.id] = manager
        self._task_added.set()
        manager.start()
        self._groups.add(manager)

    def _on_status(self, task_id: str, status: TaskStatus) -> None:
        self._database.put_status(task_id, status)
        if status.state < TaskState.STARTING:
            asyncio.get_running_loop().call_later(BRIEF_STATE, self._report_if_current, task_id, status)
        else:
            self._reporter.report(task_id, status)
        manager = self._managers.get(task_id)
        if manager is not None and machine.has_ended_early(manager.task, status.state):
            self.early_ends[manager.task.service_name] += 1
        if manager is not None and status.killed_after:
            self.kills[manager.task.service_name] += 1

    def _report_if_current(self, task_id: str, status: TaskStatus) -> None:
        manager = self._managers.get(task_id)
        if manager is not None and manager.status is status:
            self._reporter.report(task_id, status)

    def _remove(self, task_id: str) -> None:
        manager = self._managers.pop(task_id, None)
        if manager is None:
            return
        self._reporter.forget(task_id)
        self._database.forget(task_id)
        self._spawn(self._remove_container(task_id, manager))

    async def _remove_container(self, task_id: str, manager: TaskManager) -> None:
        self._removing.add(task_id)
        try:
            await manager.remove()
        finally:
            self._removing.discard(task_id)
            self._groups.forget(manager)

    async def _sweep(self) -> None:
        """If the database was lost, containers of removed tasks may remain. Remove them."""
        try:
            while True:
                try:
                    found = await self._executor.adopted()
                    break
                except TemporaryError:
                    await asyncio.sleep(RETRY_DELAY)
            for task_id in set(found) - self._managers.keys() - self._removing:
                log.info("removing the container of a task that is no longer assigned", task=task_id)
                task = Task(id=task_id)
                controller = self._executor.controller(task)
                orphan = TaskManager(task, task.status, controller, self._clock, self._on_status)
                self._spawn(self._remove_container(task_id, orphan))
        finally:
            self._sweeper = None

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        job = asyncio.create_task(work)
        self._background.add(job)
        job.add_done_callback(self._finished)
        return job

    def _finished(self, job: asyncio.Task[None]) -> None:
        self._background.discard(job)
        if not job.cancelled() and (error := job.exception()) is not None:
            log.error(
                "could not remove a container; the node tries again after its next connection to a manager",
                exc_info=error,
            )
