"""Runs the jobs of volumes that are copied in one pause as a single operation."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from core.model import VolumeJob, VolumeJobStatus
from worker.volumes.interfaces import Report, VolumeError

LONGEST_WAIT = 300.0
"""Seconds that a job waits for the jobs of its partners."""


class Member(NamedTuple):
    job: VolumeJob
    report: Report


RunSet = Callable[[Sequence[Member]], Awaitable[Sequence[VolumeJobStatus]]]
"""Gets the jobs sorted by their volumes' names, and returns their results in this order."""


class _Set:
    def __init__(self, run: RunSet) -> None:
        self.members: dict[str, Member] = {}
        self.is_complete = asyncio.Event()
        self.task = asyncio.create_task(self._run(run))

    async def _run(self, run: RunSet) -> dict[str, VolumeJobStatus]:
        try:
            async with asyncio.timeout(LONGEST_WAIT):
                await self.is_complete.wait()
        except TimeoutError:
            raise VolumeError("the copies of the task's other volumes have not started: try again") from None
        names = sorted(self.members)
        results = await run([self.members[name] for name in names])
        return dict(zip(names, results, strict=True))


class JobSets:
    """The jobs of a set begin when all have arrived. If one fails or is cancelled, all others fail."""

    def __init__(self, run: RunSet) -> None:
        self._run = run
        self._sets: dict[str, _Set] = {}

    async def run(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        if not job.partners:
            (result,) = await self._run([Member(job, report)])
            return result
        if job.run_id not in self._sets:
            self._sets[job.run_id] = _Set(self._run)
        joined = self._sets[job.run_id]
        joined.members[job.name] = Member(job, report)
        if len(joined.members) > len(job.partners):
            joined.is_complete.set()
        try:
            await asyncio.wait([joined.task])
        finally:
            if self._sets.get(job.run_id) is joined:  # a second cancellation would interrupt the clean-up
                del self._sets[job.run_id]
                joined.task.cancel()
            await asyncio.wait([joined.task])
        if joined.task.cancelled():
            raise VolumeError("the copy of another volume of the task was cancelled: try again")
        return joined.task.result()[job.name]
