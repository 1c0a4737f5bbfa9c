"""Lets a task with claims start only on the claimed data, and only after its predecessors have ended."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from core.logs import logger
from core.model import LocalState, Task, VolumeClaim
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.engine import EngineUnavailable
from worker.volumes.interfaces import VolumeError
from worker.volumes.reconciler import VolumeReconciler
from worker.volumes.rules import Marker, must_wait
from worker.volumes.storage import LocalStorage

_FIRST_DELAY, _LONGEST_DELAY = 0.05, 1.0
"""Seconds between two checks of a waiting task."""
_BACKOFF_FACTOR = 1.05

log = logger("worker.volumes")


class ClaimGuard:
    """Implements `worker.executor.VolumeGuard`. `find_task` returns the node's task with an id, or None."""

    def __init__(
        self, storage: LocalStorage, reconciler: VolumeReconciler, find_task: Callable[[str], Task | None]
    ) -> None:
        self._storage = storage
        self._reconciler = reconciler
        self._find_task = find_task

    async def before_create(self, task: Task) -> None:
        delays = _backoff()
        while (claim := await self._first_absent(task)) is not None:
            await asyncio.sleep(next(delays))
            with _task_errors(claim):
                await self._check_report(claim)

    async def before_start(self, task: Task) -> Callable[[], None]:
        delays, logged = _backoff(), ""
        while True:
            await self.before_create(task)
            task = self._current(task)
            with ExitStack() as locks:
                for name in sorted({claim.name for claim in task.volumes}):
                    lock = self._storage.lock(name)
                    await lock.acquire()
                    locks.callback(lock.release)
                obstacle = await self._obstacle(task)
                if not obstacle:
                    return locks.pop_all().close
            if obstacle != logged:
                log.info("a task waits for its volume", task=task.id, reason=obstacle)
                logged = obstacle
            await asyncio.sleep(next(delays))

    def _current(self, task: Task) -> Task:
        """Return the newest version of the task. Its claims change if a volume becomes bound or unbound."""
        return self._find_task(task.id) or task

    async def _first_absent(self, task: Task) -> VolumeClaim | None:
        for claim in self._current(task).volumes:
            with _task_errors(claim):
                if not await self._is_in_place(claim):
                    return claim
        return None

    async def _obstacle(self, task: Task) -> str:
        """Return why the task cannot start now; empty if it can."""
        for claim in task.volumes:
            with _task_errors(claim):
                if self._storage.is_held(claim.name):
                    return f"{claim.name} is being copied"
                for container in await self._storage.engine.containers(claim.name):
                    is_other_task = container.is_running and container.task_id not in ("", task.id)
                    if is_other_task and must_wait(task, claim, self._find_task(container.task_id)):
                        return f"{container.name} still runs on {claim.name}"
                if not await self._is_in_place(claim):
                    return f"{claim.name} has changed"
        return ""

    async def _is_in_place(self, claim: VolumeClaim) -> bool:
        """Return whether the engine's volume has the claimed data. Raise TaskError if the claim is outdated."""
        has_data = await self._storage.has(claim.name, Marker.of(claim))
        if self._reconciler.homes is not None:
            home = self._reconciler.homes.get(claim.name)
            if home is None or not home.is_home or Marker.of(home) != Marker.of(claim):
                raise TaskError(f"volume {claim.name} was moved, replaced or removed after this task was assigned")
        return has_data

    async def _check_report(self, claim: VolumeClaim) -> None:
        """Raise an error if the reconciler reports that it cannot provide the volume."""
        name = claim.name
        problem = await self._reconciler.problem_of(name)
        if problem is None or await self._is_in_place(claim):
            return
        if problem.error:
            raise VolumeError(problem.error)
        if (problem.volume_id, problem.generation) != Marker.of(claim):
            return
        if problem.state is LocalState.REMOVED:
            raise TaskError(f"volume {name} was removed after this task was assigned")
        raise TaskError(
            f"volume {name} is missing on this node: get it back with `pyswarm volume restore {name}`, "
            f"or start with an empty one after `pyswarm volume forget {name}`"
        )


def _backoff() -> Iterator[float]:
    yield 0.0
    delay = _FIRST_DELAY
    while True:
        yield delay
        delay = min(delay * _BACKOFF_FACTOR, _LONGEST_DELAY)


@contextmanager
def _task_errors(claim: VolumeClaim) -> Iterator[None]:
    try:
        yield
    except EngineUnavailable as error:
        raise TemporaryError(str(error)) from error
    except VolumeError as error:
        raise TaskError(f"cannot prepare volume {claim.name}: {error}") from error
