"""A restore reports the other snapshots of the same pause."""

from unittest.mock import AsyncMock

from core.model import BackupSnapshot, VolumeJob
from worker.volumes import backups
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Listing

SNAPSHOTS = {
    "/nas/data": [BackupSnapshot("aaaa", 1, partners=("wal", "broken"))],
    "/nas/wal": [BackupSnapshot("bbbb", 1), BackupSnapshot("cccc", 2)],
}


class FakeRepository:
    def __init__(self, url, credentials, cache):
        self._url = url

    async def open(self, create=False):
        if self._url not in SNAPSHOTS:
            raise VolumeError("access is denied")

    async def opens_without(self, faults):
        await self.open()
        return True

    async def snapshots(self):
        return SNAPSHOTS[self._url]

    async def listing(self):
        return Listing(SNAPSHOTS[self._url])

    async def restore(self, snapshot, folder):
        (folder / "data").mkdir(parents=True)


async def test_partners_are_reported_and_an_unreadable_one_does_not_fail_the_restore(tmp_path, monkeypatch):
    monkeypatch.setattr(backups, "Repository", FakeRepository)
    storage = AsyncMock()
    storage.complete_folder.return_value = None
    storage.work_folder.return_value = tmp_path
    job = VolumeJob(repository="/nas/data", snapshot="aaaa")
    reports = []
    status = await backups.Backups(storage, None, None, None, tmp_path).restore(job, reports.append)
    assert status.partner_snapshots == reports[0].partner_snapshots == {"wal": "bbbb", "broken": ""}
