"""The jobs of partners run as one operation."""

import asyncio

import pytest

from core.model import VolumeJob, VolumeJobStatus
from worker.volumes import job_sets
from worker.volumes.interfaces import VolumeError
from worker.volumes.job_sets import JobSets

DATA = VolumeJob(name="data", partners=("wal",), run_id="run")
WAL = VolumeJob(name="wal", partners=("data",), run_id="run")


async def count_members(members) -> list[VolumeJobStatus]:
    return [VolumeJobStatus(member.job.name, total=len(members)) for member in members]


async def test_each_job_gets_its_own_result():
    sets = JobSets(count_members)
    results = await asyncio.gather(sets.run(WAL, print), sets.run(DATA, print))
    assert results == [VolumeJobStatus("wal", total=2), VolumeJobStatus("data", total=2)]


async def test_job_fails_if_its_partner_never_arrives(monkeypatch):
    monkeypatch.setattr(job_sets, "LONGEST_WAIT", 0)
    with pytest.raises(VolumeError, match="have not started"):
        await JobSets(count_members).run(DATA, print)


async def test_cancelled_job_waits_for_the_clean_up_and_fails_its_partner():
    paused = asyncio.Event()

    async def pause(members):
        paused.set()
        try:
            await asyncio.Future()
        finally:
            await asyncio.sleep(0.01)
            paused.clear()

    sets = JobSets(pause)
    data, wal = (asyncio.create_task(sets.run(job, print)) for job in (DATA, WAL))
    await paused.wait()
    data.cancel()
    await asyncio.wait([data])
    assert not paused.is_set()
    with pytest.raises(VolumeError, match="was cancelled"):
        await wal
