"""The jobs BACKUP and RESTORE on targets that earlier versions, other clusters and other volumes use too."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.model import Volume
from core.settings.volumes import BACKUP, BACKUP_MODE
from tests.e2e.volumes.backup_node import BackupNode, backup_node_on
from tests.support.recordings.recording import RECORDINGS, TARGETS
from tests.support.recordings.targets import MODES, OTHER_VOLUME, OWN_VOLUME, OWNER
from tests.support.servers.engine import engine
from tests.support.servers.repositories import new_repository
from tests.support.waiting import eventually
from worker.volumes.restic import Repository

__all__ = ["engine"]
pytestmark = [pytest.mark.lab, pytest.mark.nightly]


@pytest.fixture
async def home(engine, tmp_path) -> AsyncIterator[BackupNode]:
    async with backup_node_on(engine, tmp_path) as found:
        found.job = replace(found.job, tag=Volume(found.job.volume_id).data_tag)
        yield found


@pytest.mark.parametrize("recording", [item for item in RECORDINGS if "backup_target" in item.kinds], ids=str)
async def test_backups_of_earlier_versions_are_restored_and_expire(recording, home, tmp_path):
    recording.unpack(tmp_path / "recording")
    for mode in MODES:
        repository = tmp_path / "recording" / TARGETS / mode
        home.job = replace(home.job, repository=str(repository), tag=Volume(OWN_VOLUME).data_tag)
        data, _ = await home.restore()
        assert (data / "rows").read_text() == f"{OWN_VOLUME} {mode}"
        assert (data.stat().st_uid, data.stat().st_gid) == OWNER
    result = await home.back_up({BACKUP: "target keep=1"})
    assert [item.owner for item in result.snapshots] == [OTHER_VOLUME, OTHER_VOLUME, OWN_VOLUME]


async def test_two_scheduled_uploads_run_at_once_and_a_manual_one_does_not_wait(home, tmp_path, monkeypatch):
    uploading = []
    may_end = asyncio.Event()
    real_upload = Repository.back_up

    async def slow_upload(repository, *arguments, **options):
        if not options["is_manual"]:
            uploading.append(repository)
            await may_end.wait()
        return await real_upload(repository, *arguments, **options)

    def start(name: str, **fields) -> asyncio.Task:
        job = replace(home.job, repository=new_repository(tmp_path / name), labels={BACKUP_MODE: "live"}, **fields)
        return asyncio.create_task(home.backups.back_up(job, home.reports.append))

    monkeypatch.setattr(Repository, "back_up", slow_upload)
    scheduled = [start(name) for name in "abcd"]
    await eventually("uploads begin", lambda: len(uploading) >= 2)
    (manual,) = (await start("manual", is_manual=True)).snapshots
    assert manual.is_manual
    assert len(uploading) == 2
    may_end.set()
    assert all(result.snapshots for result in await asyncio.gather(*scheduled))
