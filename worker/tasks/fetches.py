"""Reports the tasks whose images are arriving, so that the managers' time limits wait for them."""

import asyncio
from collections.abc import Mapping

from core.model import TaskState
from worker.images import Images
from worker.tasks.task_manager import TaskManager

PERIOD = 120.0
"""Seconds between two reports about a task. The leader stores each."""


class FetchWatch:
    def __init__(self, tasks: Mapping[str, TaskManager], images: Images) -> None:
        self._tasks = tasks
        self._images = images
        self._stored: dict[str, int] = {}
        """The bytes at the last check, by task id."""

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await asyncio.sleep(PERIOD)
            self.check()

    def check(self) -> None:
        """Report all tasks that wait for images if one of them has received bytes.

        A node downloads only a few layers at a time, so a task may have to wait for the others.
        """
        before = self._stored
        self._stored = self._count()
        if any(stored != before.get(task_id, 0) for task_id, stored in self._stored.items()):
            for task_id in self._stored:
                self._tasks[task_id].report_fetch()

    def _count(self) -> dict[str, int]:
        preparing = (manager.task for manager in self._tasks.values() if manager.status.state is TaskState.PREPARING)
        found = {task.id: self._images.progress(task.spec) for task in preparing}
        return {task_id: progress.stored for task_id, progress in found.items() if progress is not None}
