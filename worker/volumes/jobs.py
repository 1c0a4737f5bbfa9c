"""Runs the jobs of the leader's orders, and keeps their statuses."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from core.clock import Clock
from core.logs import logger
from core.model import VolumeJob, VolumeJobKind, VolumeJobStatus
from worker.volumes.interfaces import RunJob, VolumeError

PROGRESS_PERIOD = 1.0
"""The shortest time in seconds between two reports of progress."""

log = logger("worker.volumes")


@dataclass(slots=True)
class _Run:
    job: VolumeJob
    status: VolumeJobStatus
    """The status to report."""
    latest: VolumeJobStatus
    task: asyncio.Task[None]


class Jobs:
    """Calls `on_progress` when `statuses` has changed, and `on_end` when a job has ended."""

    def __init__(
        self,
        table: Mapping[VolumeJobKind, RunJob],
        clock: Clock,
        on_progress: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        self._table = table
        self._clock = clock
        self._on_progress = on_progress
        self._on_end = on_end
        self._runs: dict[str, _Run] = {}
        self._stopping: dict[asyncio.Task[None], VolumeJob] = {}
        self._timer: asyncio.TimerHandle | None = None
        self.used_at: dict[str, int] = {}
        """When the last job of each volume ended."""

    @property
    def started(self) -> list[VolumeJob]:
        """The ordered jobs that run or have ended."""
        return [run.job for run in self._runs.values()]

    @property
    def stopping(self) -> set[str]:
        """The names of the volumes with cancelled jobs that have not ended yet."""
        return {job.name for job in self._stopping.values()}

    def statuses(self, ended: Collection[str]) -> tuple[VolumeJobStatus, ...]:
        """Return the statuses. A job counts as successful only if its id is in `ended`."""
        return tuple(
            run.latest if run.task.done() and (key in ended or run.latest.error) else run.status
            for key, run in self._runs.items()
        )

    def ended(self) -> set[str]:
        return {key for key, run in self._runs.items() if run.task.done()}

    def start(self, job: VolumeJob) -> None:
        """Start the job, unless it was started before."""
        if job.id not in self._runs:
            task = asyncio.create_task(self._run(job))
            self._runs[job.id] = _Run(job, VolumeJobStatus(job.id), VolumeJobStatus(job.id), task)
            task.add_done_callback(lambda _: self._finished(task, job))

    def keep_only(self, jobs: Iterable[VolumeJob]) -> None:
        """Cancel and forget all other jobs."""
        for key in self._runs.keys() - {job.id for job in jobs}:
            run = self._runs.pop(key)
            if run.task.cancel():
                self._stopping[run.task] = run.job

    async def close(self) -> None:
        self.keep_only(())
        if self._timer is not None:
            self._timer.cancel()
        if self._stopping:
            await asyncio.wait(self._stopping)

    async def _run(self, job: VolumeJob) -> None:
        run = self._runs[job.id]
        try:
            result = await self._table[job.kind](job, lambda status: self._progress(run, status))
        except VolumeError as error:
            log.warning("a job on a volume failed", volume=job.name, job=job.id, error=str(error))
            result = VolumeJobStatus(error=str(error))
        except Exception as error:
            log.exception("a job on a volume failed unexpectedly", volume=job.name, job=job.id)
            result = VolumeJobStatus(error=f"internal error ({type(error).__name__}); see the node's log")
        run.latest = replace(result, id=job.id, is_done=True, pause=run.latest.pause)

    def _finished(self, task: asyncio.Task[None], job: VolumeJob) -> None:
        self._stopping.pop(task, None)
        self.used_at[job.name] = self._clock.now()
        self._on_end()

    def _progress(self, run: _Run, status: VolumeJobStatus) -> None:
        if run.task.done():
            return
        run.latest = replace(status, id=run.job.id, is_done=False, pause=status.pause or run.latest.pause)
        if run.latest.is_ready != run.status.is_ready or status.pause:  # the leader needs these at once
            run.status = run.latest
            self._on_progress()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(PROGRESS_PERIOD, self._show_progress)

    def _show_progress(self) -> None:
        self._timer = None
        for run in self._runs.values():
            if not run.latest.is_done:
                run.status = run.latest
        self._on_progress()
