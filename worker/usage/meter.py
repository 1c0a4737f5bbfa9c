"""Measures the resource use of the node and of the containers of its tasks."""

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence

from core.model import Resources, Task, TaskState
from worker.executor.sharing import has_own_network
from worker.tasks.task_manager import TaskManager
from worker.usage.reader import CounterReader, RunningContainer, read_machine
from worker.usage.sample import Machine, Sample, TaskCounters


class Meter:
    """`tasks` returns the task managers of all tasks on this node."""

    def __init__(self, tasks: Callable[[], Iterable[TaskManager]], reader: CounterReader | None = None) -> None:
        self._tasks = tasks
        self._reader = reader or CounterReader()

    async def sample(self, wanted: Callable[[Task], bool] = lambda task: True) -> Sample:
        """Read the counters of the `wanted` tasks."""
        unfinished = [manager for manager in self._tasks() if manager.status.state <= TaskState.RUNNING]
        running = [(manager, container) for manager in unfinished if (container := container_of(manager)) is not None]
        requested = [
            (manager.task, manager.status.started_at, container)
            for manager, container in running
            if wanted(manager.task)
        ]
        reserved = reserved_by(manager.task for manager in unfinished)
        at, machine, tasks = await asyncio.to_thread(self._read, requested)
        return Sample(at, machine, tasks, len(running), reserved)

    def _read(
        self, requested: Sequence[tuple[Task, int, RunningContainer]]
    ) -> tuple[float, Machine, tuple[TaskCounters, ...]]:
        found = self._reader.read([container for _, _, container in requested])
        tasks = tuple(
            TaskCounters(task, container.id, started_at, found[container.id])
            for task, started_at, container in requested
            if container.id in found
        )
        return time.monotonic(), read_machine(), tasks


def reserved_by(tasks: Iterable[Task]) -> Resources:
    claims = [task.spec.resources.reservations for task in tasks if task.spec.resources is not None]
    return Resources(
        nano_cpus=sum(claim.nano_cpus for claim in claims if claim is not None),
        memory_bytes=sum(claim.memory_bytes for claim in claims if claim is not None),
    )


def container_of(manager: TaskManager) -> RunningContainer | None:
    """Return the task's container if it runs. While the task is starting, only `controller.observed` contains the
    container."""
    status = manager.controller.observed.container or manager.status.container
    if status is None or not status.pid:
        return None
    return RunningContainer(status.container_id, status.pid, has_own_network(manager.task))
