"""A worker's password opens only its job's repository. The user's opens all. The volume `data` is on the worker a."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from core.model import BackupTarget, BackupTargetSpec, Role, Secret, SecretSpec, VolumeAction, VolumeJob
from core.model import VolumeJobKind as Job
from core.settings.backup_credentials import PASSWORD, for_repository, parse
from tests.support.fakes.repository_calls import DirectManagerCalls
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using
from tests.support.servers.repositories import CREDENTIALS, new_repository
from worker.volumes.backups import Backups
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository
from worker.volumes.restic_output import Fault

with_restic = pytest.mark.programs("restic")


@pytest.fixture
def cluster(tmp_path):
    made = VolumeCluster()
    spec = BackupTargetSpec("offsite", {}, str(tmp_path / "nas"), "keys")
    made.write(lambda tx: tx.create(Secret("secret", spec=SecretSpec("keys", data=CREDENTIALS))))
    made.write(lambda tx: tx.create(BackupTarget("t", spec=spec)))
    made.deploy(using(mount(backup="offsite", backup_mode="live")))
    return made


async def run_backup(cluster, folder, **changes):
    """Run the home's job with restic. Return the job."""
    ((node_id, job),) = cluster.jobs(Job.BACKUP)
    (folder / "data").mkdir(exist_ok=True)
    storage = AsyncMock()
    storage.folder.return_value = folder / "data"
    managers = DirectManagerCalls(cluster.store, node_id, folder / "cache")
    await Backups(storage, None, None, managers, folder / "cache").back_up(replace(job, **changes), lambda _: None)
    return job


def test_no_job_of_a_worker_has_the_password_of_the_target(cluster):
    back_up(cluster)
    cluster.command(VolumeAction.BACKUP)
    cluster.command(VolumeAction.RESTORE, new_name="trial")
    jobs = [job for _, job in cluster.jobs()]
    assert {job.kind for job in jobs} == {Job.BACKUP, Job.CHECK_BACKUP, Job.RESTORE}
    assert {job.credentials for job in jobs} == {for_repository(CREDENTIALS, "data")}
    assert parse(CREDENTIALS)[PASSWORD].encode() not in jobs[0].credentials


def test_manager_uses_the_password_of_the_target(cluster):
    cluster.change_node("a", role=Role.MANAGER)
    ((_, job),) = cluster.jobs()
    assert (job.credentials, job.has_derived_password) == (CREDENTIALS, False)


def test_derived_secret_keeps_the_other_variables_and_no_comment():
    secret = b"# earlier: RESTIC_PASSWORD=old\nexport RESTIC_PASSWORD='a b'\nAWS_SECRET_ACCESS_KEY=' k '\n"
    derived = for_repository(secret, "data")
    assert b"old" not in derived
    assert parse(derived) | {PASSWORD: "a b"} == parse(secret)
    others = (for_repository(secret, "log"), for_repository(CREDENTIALS, "data"), secret)
    assert parse(derived)[PASSWORD] not in [parse(other)[PASSWORD] for other in others]


@with_restic
@pytest.mark.slow
@pytest.mark.parametrize("exists", [False, True], ids=["new repository", "repository of an earlier version"])
async def test_user_reads_the_backup_of_a_worker_whose_password_opens_nothing_else(cluster, tmp_path, exists):
    if exists:
        new_repository(tmp_path / "nas/data", for_workers=False)
    job = await run_backup(cluster, tmp_path)
    assert len(await Repository(job.repository, CREDENTIALS, tmp_path / "cache").snapshots()) == 1
    for name in ("_cluster", "log"):
        other = Repository(new_repository(tmp_path / "nas" / name), job.credentials, tmp_path / "cache")
        assert not await other.opens_without([Fault.PASSWORD])


@with_restic
async def test_folder_that_the_managers_do_not_see_fails_the_backup_and_gets_no_further_key(cluster, tmp_path):
    new_repository(tmp_path / "nas/data")
    with pytest.raises(VolumeError, match="see different repositories"):
        await run_backup(cluster, tmp_path, repository=str(tmp_path / "own/data"))
    assert len(list((tmp_path / "nas/data/keys").iterdir())) == 2
    assert not (tmp_path / "own").exists()


async def test_node_gets_no_key_for_the_job_of_another(cluster, tmp_path):
    ((_, job),) = cluster.jobs()
    with pytest.raises(VolumeError, match="belongs to another node"):
        await DirectManagerCalls(cluster.store, "b", tmp_path).add_key(job)


@with_restic
async def test_only_a_restore_learns_the_snapshots_of_a_possible_partner(cluster, tmp_path):
    new_repository(tmp_path / "nas/data")
    job = await run_backup(cluster, tmp_path)
    for name in ("removed", "other"):
        repository = Repository(new_repository(tmp_path / "nas" / name), CREDENTIALS, tmp_path / "cache")
        await repository.back_up(tmp_path / "data", "tag-1", 1000, 0)
    cluster.deploy(using(mount("other"), name="web"))
    calls = DirectManagerCalls(cluster.store, "a", tmp_path / "cache")
    assert await calls.snapshots_of_partner(job, "removed") == []
    cluster.command(VolumeAction.RESTORE)
    ((_, job),) = cluster.jobs(Job.RESTORE)
    assert [item.at for item in await calls.snapshots_of_partner(job, "removed")] == [1000]
    assert await calls.snapshots_of_partner(job, "other") == []


@with_restic
async def test_node_finds_a_snapshot_in_a_folder_without_a_password(tmp_path):
    repository = Repository(new_repository(tmp_path / "nas"), CREDENTIALS, tmp_path / "cache")
    (tmp_path / "data").mkdir()
    job = VolumeJob(repository=str(tmp_path / "nas"), snapshot=await repository.back_up(tmp_path / "data", "t", 1, 0))
    backups = Backups(None, None, None, None, tmp_path / "cache")
    await backups.check(job, lambda _: None)
    for other in (replace(job, repository=str(tmp_path / "own")), replace(job, snapshot="00000000")):
        with pytest.raises(VolumeError, match="does not see the snapshot"):
            await backups.check(other, lambda _: None)
