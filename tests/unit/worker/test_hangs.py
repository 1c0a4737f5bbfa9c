"""When a node reports that its engine or its disk hangs."""

import asyncio
from pathlib import Path

import pytest

from core.model.status import ReportCode
from tests.unit.worker.agents import open_session, watching
from worker.disks import writes
from worker.hangs import HangWatch, engine_check
from worker.task_errors import TemporaryError


@pytest.mark.parametrize("is_killed", [False, True])
async def test_leader_learns_of_a_hung_engine_and_of_its_recovery(cluster, start_agent, is_killed):
    works = asyncio.Event()

    async def ping() -> None:
        if is_killed and not works.is_set():
            raise TemporaryError("no connection")
        await works.wait()

    async def next_codes() -> list[str]:
        async with asyncio.timeout(12):
            session = await open_session(cluster)
        return [report.code for report in session.received[0].register.description.reports]

    async with watching(start_agent().hangs, engine_check(ping)):
        assert await next_codes() == []
        assert await next_codes() == [ReportCode.HUNG_ENGINE]
        works.set()
        assert await next_codes() == []


async def test_slow_engine_is_not_reported():
    changes = []
    async with watching(HangWatch(lambda: changes.append(1)), engine_check(lambda: asyncio.sleep(7))):
        await asyncio.sleep(100)
    assert not changes


async def test_disk_hangs_only_if_its_device_completes_no_other_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(writes, "_BLOCK_DEVICES", tmp_path)
    (tmp_path / "0:7").mkdir()
    check = writes.disk_check(Path("/data"), tmp_path, 7)._replace(probe=asyncio.Event().wait)
    watch = HangWatch(lambda: None)
    async with watching(watch, check):
        for count in range(10):
            (tmp_path / "0:7/stat").write_text(f"1 2 3 4 {count} 6 7")
            await asyncio.sleep(15)
        assert not watch.reports
        await asyncio.sleep(10)
        (report,) = watch.reports
    assert (report.code, "the disk of /data hangs" in report.message) == (ReportCode.HUNG_DISK, True)


@pytest.mark.parametrize("folder", [".", "missing"])
def test_probe_of_a_disk_leaves_no_file_and_ends_after_an_error(tmp_path, folder):
    asyncio.run(writes.disk_check(tmp_path, tmp_path / folder, 0).probe())
    assert not list(tmp_path.iterdir())
