"""The jobs BACKUP and RESTORE, with a real engine, rsync and restic."""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.model import CopyKind, TaskState, VolumeJob
from core.model.volumes import INCOMING, STANDBY
from core.settings.volumes import BACKUP, BACKUP_BEFORE, BACKUP_MODE
from tests.e2e.volumes.backup_node import BackupNode, backup_node_on, is_of_one_moment
from tests.e2e.volumes.volume_node import task_on
from tests.support.servers.engine import engine
from tests.support.servers.repositories import new_repository, start_restic
from tests.support.waiting import eventually
from worker.volumes import mirror
from worker.volumes.interfaces import VolumeError
from worker.volumes.mirror import MIRROR
from worker.volumes.restic import Repository

__all__ = ["engine"]
pytestmark = pytest.mark.lab


@pytest.fixture
async def home(engine, tmp_path) -> AsyncIterator[BackupNode]:
    async with backup_node_on(engine, tmp_path) as found:
        yield found


async def test_backup_has_the_files_of_one_moment_and_the_owner_of_the_volume(home):
    os.chown(home.data, 999, 998)
    home.data.chmod(0o750)
    (home.data / "in-between").write_bytes(os.urandom(2 << 20))  # it is copied after `first` and before `second`
    result = await home.back_up()
    assert home.status() == "running"
    (snapshot,) = result.snapshots
    assert (snapshot.at // 1000, snapshot.tag) == (result.data_at // 1000, "tag")
    assert snapshot.size > 2 << 20
    data, restored = await home.restore()
    assert restored.data_at == snapshot.at
    assert is_of_one_moment(data)
    assert (data.stat().st_uid, data.stat().st_gid, data.stat().st_mode & 0o777) == (999, 998, 0o750)


async def test_live_backup_runs_the_command_in_the_container_and_a_failure_keeps_the_old_backup(home):
    labels = {BACKUP: "target keep=1", BACKUP_MODE: "live", BACKUP_BEFORE: "hostname > /data/dump"}
    await home.back_up(labels)
    (kept,) = (await home.back_up(labels)).snapshots
    with pytest.raises(VolumeError, match=r"backup-before in web\.1\.\w+ has ended with the code 2: no table$"):
        await home.back_up(labels | {BACKUP_BEFORE: "rm /data/dump; echo no table >&2; exit 2"})
    assert await home.node.storage.complete_folder(home.job.name, MIRROR) is None
    data, _ = await home.restore(kept.id)
    assert (data / "dump").read_text().strip() == home.container[:12]


async def test_backup_in_the_mode_stop_holds_the_next_task_until_the_copy_is_made(home):
    backup = asyncio.create_task(home.back_up({BACKUP_MODE: "stop"}))
    await eventually("the node asks for the stop", lambda: backup.done() or home.reports)
    assert home.reports[0].is_ready
    home.node.tasks.want(home.task, TaskState.SHUTDOWN)
    await home.node.tasks.run(task_on(home.order, "sh", "-c", "touch /data/later; sleep 1000"))
    await backup
    data, _ = await home.restore()
    assert sorted(path.name for path in data.iterdir()) == ["first", "second"]
    assert (data / "second").read_text() == (home.data / "second").read_text()


async def test_pause_that_is_too_long_fails_with_advice(home, monkeypatch):
    monkeypatch.setattr(mirror, "LONGEST_PAUSE", 0.001)
    with pytest.raises(VolumeError, match=r"within a pause of 0\.001 s.*backup-mode to `stop`"):
        await home.back_up()
    assert home.status() == "running"


async def test_restore_copies_the_standby_copy_once(home):
    with pytest.raises(VolumeError, match="no complete standby copy"):
        await home.restore(STANDBY)
    await home.node.add_copy(home.job.name, STANDBY, CopyKind.STANDBY, "rows")
    data, result = await home.restore(STANDBY, job_id="once")
    assert result.data_at == home.node.clock.now()
    (data / "file").write_text("changed in the trial")
    assert await home.node.text_of_copy(home.job.name, STANDBY) == "rows"
    await home.restore(STANDBY, job_id="once")
    assert (data / "file").read_text() == "changed in the trial"
    await home.restore(STANDBY)
    assert (data / "file").read_text() == "rows"


async def test_snapshot_of_other_files_is_refused(home, tmp_path):
    (tmp_path / "other").touch()
    assert start_restic(tmp_path / "repository", "backup", "other", cwd=tmp_path).wait() == 0
    with pytest.raises(VolumeError, match="is not a backup of a volume"):
        await home.restore()
    assert not await home.node.storage.on_disk(lambda disk: disk.copy_folder("trial", INCOMING).exists())


@pytest.fixture
async def partners(home, tmp_path) -> list[VolumeJob]:
    """Return the jobs for the node's volume and for a second one, with `keep=1`."""
    wal = replace(home.order, volume_id="wal", name=f"wal-{home.order.name}")
    await home.node.order(home.order, wal)
    common = replace(home.job, run_id="run", labels={BACKUP: "target keep=1"})
    home.job = replace(common, partners=(wal.name,))
    url = new_repository(tmp_path / wal.name)
    return [home.job, replace(common, volume_id="wal", name=wal.name, repository=url, partners=(common.name,))]


@pytest.mark.nightly
@pytest.mark.parametrize("is_lost", [False, True], ids=["upload fails", "node is lost"])
async def test_backup_that_stores_only_one_of_two_volumes_is_not_restored(home, partners, monkeypatch, is_lost):
    def back_up():
        return asyncio.gather(*(home.backups.back_up(job, home.reports.append) for job in partners))

    first, second = await back_up()
    assert first.snapshots[0].at == second.snapshots[0].at
    assert len({report.pause for report in home.reports} - {0}) == 1
    upload = Repository.back_up

    async def fail_for_wal(repository, folder, *arguments, **options):
        if partners[1].name in folder.parts:
            raise asyncio.CancelledError if is_lost else VolumeError("no space")
        return await upload(repository, folder, *arguments, **options)

    monkeypatch.setattr(Repository, "back_up", fail_for_wal)
    with pytest.raises(VolumeError):
        await back_up()
    stored = await Repository(home.job.repository, home.job.credentials, home.data.parent / "cache").snapshots()
    assert len(stored) == (2 if is_lost else 1)
    home.job = replace(home.job, data_at=stored[-1].at, without_lock=True)  # as after `pyswarm recover`
    _, restored = await home.restore()
    assert restored.data_at == second.snapshots[0].at
