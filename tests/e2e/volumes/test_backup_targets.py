"""The jobs BACKUP and RESTORE on targets that earlier versions, other clusters and other volumes use too."""

import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.model import Volume
from core.settings.volumes import BACKUP, BACKUP_MODE
from tests.e2e.volumes.backup_node import BackupNode, backup_node_on
from tests.support.servers.engine import engine
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.servers.versions import PROJECT, RELEASE_0_3, RELEASE_0_4, RELEASE_0_5, RELEASE_0_6, unpack
from tests.support.waiting import eventually
from worker.volumes.restic import Repository

__all__ = ["engine"]
pytestmark = [pytest.mark.lab, pytest.mark.nightly]


@pytest.fixture
async def home(engine, tmp_path) -> AsyncIterator[BackupNode]:
    async with backup_node_on(engine, tmp_path) as found:
        found.job = replace(found.job, tag=Volume(found.job.volume_id).data_tag)
        yield found


def back_up_with(source: Path, folder: Path, repository: str, mode: str, volume_id: str) -> None:
    """Back up a file with the volume's id and the mode, with the code in `source`."""
    folder.mkdir(exist_ok=True)
    (folder / "rows").write_text(f"{volume_id} {mode}")
    os.chown(folder, 999, 998)
    script = PROJECT / "tests/support/processes/backup_job.py"
    command = [sys.executable, "-P", script, folder, repository, mode, volume_id]
    subprocess.run(command, input=CREDENTIALS, env=os.environ | {"PYTHONPATH": str(source)}, check=True)


@pytest.mark.parametrize("release", [RELEASE_0_3, RELEASE_0_4, RELEASE_0_5, RELEASE_0_6], ids=str)
async def test_backups_of_earlier_versions_are_restored_and_expire(release, home, tmp_path):
    source = unpack(release, tmp_path / "source")
    own_id = home.job.volume_id
    for mode, folder in (("pause", "data"), ("live", "_data")):
        for volume_id in (own_id, "staging"):
            await asyncio.to_thread(back_up_with, source, tmp_path / folder, home.job.repository, mode, volume_id)
        data, _ = await home.restore()
        assert (data / "rows").read_text() == f"{own_id} {mode}"
        assert (data.stat().st_uid, data.stat().st_gid) == (999, 998)
    result = await home.back_up({BACKUP: "target keep=1"})
    assert [item.owner for item in result.snapshots] == ["staging", "staging", own_id]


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
