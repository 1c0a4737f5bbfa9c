"""Runs the installed restic on repositories in folders."""

import asyncio
import os
import random
import socket
from pathlib import Path
from subprocess import PIPE
from unittest.mock import AsyncMock

import psutil
import pytest

from core.clock import SECOND
from core.event_loop import EventLoop
from core.model import BackupSnapshot, VolumeJob
from core.model.volumes import LATEST
from core.settings.retention import Retention
from tests.support.servers.repositories import CREDENTIALS, PASSWORD, damage_snapshot, new_repository, start_restic
from tests.support.waiting import eventually
from worker.volumes import expiry, restic, restic_output
from worker.volumes.backups import Backups
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository
from worker.volumes.restic_output import Fault

LOOP = EventLoop
AT = 1_700_000_000 * SECOND + 123_000


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return Repository(new_repository(tmp_path / "repository"), CREDENTIALS, tmp_path / "cache")


async def back_up(repository: Repository, parent: Path, text: str = "", tag: str = "a", at: int = AT) -> str:
    (parent / "data").mkdir(parents=True, exist_ok=True)
    (parent / "data/file").write_text(text)
    return await repository.back_up(parent / "data", tag, at, 4096, lambda *_: None, is_live=False)


def own_restics() -> list[psutil.Process]:
    return [child for child in psutil.Process().children() if child.name() == "restic"]


@pytest.mark.programs("restic")
async def test_repository_is_created_only_for_a_backup(tmp_path):
    repository = Repository(str(tmp_path / "new/volume"), CREDENTIALS, tmp_path / "cache")
    with pytest.raises(VolumeError, match="there is no repository: check the volume's name"):
        await repository.open()
    assert not (tmp_path / "new").exists()
    await repository.open(create=True)
    assert (tmp_path / "new/volume/config").exists()


@pytest.mark.programs("restic")
async def test_snapshots_are_listed_and_restored(repository, tmp_path):
    assert await repository.snapshots() == []
    new = await back_up(repository, tmp_path / "w2", "new", "b", AT + SECOND)
    old = await back_up(repository, tmp_path / "w1", "old")
    snapshots = [BackupSnapshot(old, AT, 4096, "a"), BackupSnapshot(new, AT + SECOND, 4096, "b")]
    assert await repository.snapshots() == snapshots
    await repository.restore(old, tmp_path / "restored")
    assert (tmp_path / "restored/data/file").read_text() == "old"


@pytest.mark.programs("restic")
async def test_snapshot_has_the_marks_of_its_backup(repository, tmp_path):
    (tmp_path / "data").mkdir()
    stored = await repository.back_up(tmp_path / "data", "a", AT, 1, is_manual=True, partners=["wal"], release=3)
    assert await repository.snapshots() == [BackupSnapshot(stored, AT, 1, "a", ("wal",), is_manual=True, release=3)]


@pytest.mark.programs("restic")
async def test_retention_covers_all_paths_but_only_one_tag(repository, tmp_path):
    other = await back_up(repository, tmp_path / "w1", tag="earlier")
    await back_up(repository, tmp_path / "w1", at=AT + SECOND)
    newest = await back_up(repository, tmp_path / "w2", at=AT + 2 * SECOND)
    assert await expiry.apply_retention({repository: Retention("a", {})}) == ""
    assert len(await repository.snapshots()) == 3
    assert await expiry.apply_retention({repository: Retention("a", {"last": 1})}) == ""
    assert [snapshot.id for snapshot in await repository.snapshots()] == [other, newest]


@pytest.mark.programs("restic")
async def test_lock_of_a_killed_process_is_removed_but_not_that_of_a_running_one(repository, tmp_path):
    for number in range(2):
        await back_up(repository, tmp_path / str(number), at=AT + number * SECOND)
    with start_restic(tmp_path / "repository", "backup", "--stdin", stdin=PIPE) as other:
        await eventually("a lock", lambda: list((tmp_path / "repository/locks").glob("?" * 64)))
        assert await expiry.apply_retention({repository: Retention("a", {"last": 1})}) == ""
        assert len(await repository.snapshots()) == 2
        other.kill()
    await expiry.apply_retention({repository: Retention("a", {"last": 1})})
    assert len(await repository.snapshots()) == 1


@pytest.mark.programs("restic")
async def test_check_finds_damaged_data_and_writes_nothing(repository, tmp_path):
    await back_up(repository, tmp_path)
    locks_changed_at = (tmp_path / "repository/locks").stat().st_mtime_ns
    await repository.check("1/1")
    for pack in (tmp_path / "repository/data").glob("*/*"):
        pack.chmod(0o600)
        pack.write_bytes(bytes(8) + pack.read_bytes()[8:])
    with pytest.raises(VolumeError, match="it has errors"):
        await repository.check("1/1")
    assert (tmp_path / "repository/locks").stat().st_mtime_ns == locks_changed_at


@pytest.mark.programs("restic")
async def test_damaged_snapshot_is_reported_and_hides_no_other(repository, tmp_path):
    first, second, third = [await back_up(repository, tmp_path, at=AT + number * SECOND) for number in range(3)]
    damage_snapshot(tmp_path / "repository", second)
    elsewhere = Repository(str(tmp_path / "repository"), CREDENTIALS, tmp_path / "empty-cache")
    snapshots, damaged = await elsewhere.listing()
    assert ([snapshot.id for snapshot in snapshots], damaged) == ([first, third], [second])


def test_snapshot_that_is_read_at_a_retry_or_deleted_meanwhile_is_not_damaged():
    lines = [
        "subprocess ssh: Welcome",
        "Load(<snapshot/aaaaaaaa11>, 0, 0) returned error, retrying after 1s: connection reset",
        "could not load snapshot bbbbbbbb: open /nas/snapshots/bbbbbbbb11: no such file or directory",
        'Ignoring "cccccccc11": failed to load snapshot cccccccc: LoadRaw(<snapshot/cccccccc11>): invalid data',
    ]
    assert restic_output.skipped_snapshots(lines, [BackupSnapshot("aaaaaaaa")]) == ["cccccccc"]


@pytest.mark.programs("restic")
async def test_restore_of_the_latest_takes_no_older_snapshot_for_a_damaged_one(repository, tmp_path):
    old = await back_up(repository, tmp_path, "old")
    new = await back_up(repository, tmp_path, "new", at=AT + SECOND)
    damage_snapshot(tmp_path / "repository", new)
    storage = AsyncMock()
    storage.complete_folder.return_value = None
    storage.work_folder.return_value = tmp_path / "incoming"
    (tmp_path / "incoming").mkdir()

    async def restore(snapshot: str) -> None:
        job = VolumeJob(repository=str(tmp_path / "repository"), credentials=CREDENTIALS, snapshot=snapshot)
        await Backups(storage, None, None, None, tmp_path / "empty-cache").restore(job, lambda status: None)

    with pytest.raises(VolumeError, match=rf"cannot be read \({new}\): choose another with --from"):
        await restore(LATEST)
    await restore(old)
    assert (tmp_path / "incoming/data/file").read_text() == "old"


@pytest.mark.programs("restic")
async def test_snapshot_that_lacks_a_file_is_discarded(repository, tmp_path, monkeypatch):
    good = await back_up(repository, tmp_path)
    (tmp_path / "data/unreadable").touch(mode=0)
    if os.geteuid() == 0:
        without_privilege = ("--bounding-set", "-dac_override,-dac_read_search")
        monkeypatch.setattr(restic, "DIES_WITH_DAEMON", (*restic.DIES_WITH_DAEMON, *without_privilege))
    with pytest.raises(VolumeError, match=r"the backup was discarded.*data/unreadable"):
        await repository.back_up(tmp_path / "data", "a", AT + SECOND, 0, lambda *_: None, is_live=True)
    assert [snapshot.id for snapshot in await repository.snapshots()] == [good]


@pytest.mark.programs("restic")
async def test_damaged_data_fails_the_restore(repository, tmp_path):
    snapshot = await back_up(repository, tmp_path, random.randbytes(50_000).hex())
    pack = max((tmp_path / "repository/data").glob("*/*"), key=lambda path: path.stat().st_size)
    pack.chmod(0o600)
    pack.write_bytes(bytes(100) + pack.read_bytes()[100:])
    with pytest.raises(VolumeError, match="the restore has failed"):
        await repository.restore(snapshot, tmp_path / "restored")


@pytest.mark.programs("restic")
async def test_wrong_password_is_named_and_changes_nothing(repository, tmp_path):
    config = (tmp_path / "repository/config").read_bytes()
    with pytest.raises(VolumeError, match="the password does not fit the repository"):
        await Repository(str(tmp_path / "repository"), b"RESTIC_PASSWORD=x", tmp_path / "cache").open(create=True)
    assert (tmp_path / "repository/config").read_bytes() == config


@pytest.mark.parametrize("call", [Repository.open, Repository.snapshots])
@pytest.mark.programs("restic")
async def test_server_that_hangs_fails_the_call_and_no_secret_is_visible(call, tmp_path, monkeypatch):
    monkeypatch.setattr(restic, "ANSWER_SECONDS", 0.5)
    monkeypatch.setattr(restic, "PROBE_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"rest:http://user:{PASSWORD}@127.0.0.1:{server.getsockname()[1]}/volume"
        calling = asyncio.create_task(call(Repository(url, CREDENTIALS + b"\nNO_PROXY=*", tmp_path)))
        process, *_ = await eventually("restic runs", own_restics)
        assert PASSWORD not in " ".join(process.cmdline())
        with pytest.raises(VolumeError, match=r"has not answered for 0\.5 s"):
            await calling
    assert not own_restics()


@pytest.fixture
def busy_restic(tmp_path, monkeypatch):
    """Install a `restic` that computes until the file `done` exists."""
    monkeypatch.setattr(restic, "ANSWER_SECONDS", 0.5)
    program = tmp_path / "restic"
    program.write_text(f"#!/bin/sh\nuntil [ -e {tmp_path}/done ]; do :; done")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")


@pytest.mark.parametrize("call", [Repository.open, Repository.snapshots])
async def test_restic_that_never_stops_computing_is_ended(call, busy_restic, tmp_path, monkeypatch):
    monkeypatch.setattr(restic, "PROBE_SECONDS", 0.1)
    monkeypatch.setattr(restic, "_MOST_SAMPLES", 20)
    with pytest.raises(VolumeError, match="check the node's CPU load"):
        await call(Repository("/backups", CREDENTIALS, tmp_path))
    assert not own_restics()


async def test_time_in_which_restic_computes_is_not_blamed_on_the_repository(busy_restic, tmp_path):
    opening = asyncio.create_task(Repository("/backups", CREDENTIALS, tmp_path).open())
    await asyncio.sleep(1)
    (tmp_path / "done").touch()
    await asyncio.wait([opening])
    assert opening.exception() is None


@pytest.mark.parametrize(
    ("url", "credentials", "message"),
    [
        ("backups/data", CREDENTIALS, "use an absolute path"),
        ("local:backups/data", CREDENTIALS, "use an absolute path"),
        ("/backups/data", b"", "add a line RESTIC_PASSWORD"),
    ],
)
@pytest.mark.programs("restic")
def test_unusable_target_is_refused(url, credentials, message, tmp_path):
    with pytest.raises(VolumeError, match=message):
        Repository(url, credentials, tmp_path)


def test_missing_restic_names_the_package(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(VolumeError, match="apt install restic"):
        Repository("/backups/data", CREDENTIALS, tmp_path)


@pytest.mark.parametrize(
    ("reason", "fault"),
    [
        ("Stat: The specified key does not exist.", Fault.MISSING),
        ("Stat: The specified bucket does not exist", Fault.MISSING),
        ("Lstat: file does not exist", Fault.MISSING),
        ("stat /mnt/timeout/forbidden/config: no such file or directory", Fault.MISSING),
        ("Stat: The AWS Access Key Id you provided does not exist in our records.", Fault.DENIED),
        ("Stat: The request signature we calculated does not match the signature you provided.", Fault.DENIED),
        ('Stat: Get "https://s3.example/b/?location=": dial tcp: lookup s3.example: no such host', Fault.UNREACHABLE),
        ("Stat: 503 Service Unavailable", None),
    ],
)
def test_repository_is_missing_only_if_the_server_says_so(reason, fault):
    assert restic_output.fault_of([f"Fatal: unable to open config file: {reason}"]) is fault


@pytest.mark.parametrize(
    ("lines", "fault"),
    [
        ([], None),
        (["Fatal: unable to open config file: Lstat: file does not exist"], Fault.MISSING),
        (["Fatal: unable to start the sftp session, error: EOF"], Fault.SSH_LOGIN),
        (["subprocess ssh: ssh: connect to host nas port 22", "unable to start the sftp session"], Fault.UNREACHABLE),
    ],
)
def test_banner_of_an_ssh_server_is_no_fault(lines, fault):
    assert restic_output.fault_of(["subprocess ssh: Unauthorized use is forbidden. Idle timeout", *lines]) is fault


def test_errors_contain_no_secret():
    lines = ["Fatal: key AKIA1 is wrong for rest:https://me:p@ss@host/a in eu-1"]
    text = restic_output.explained("failed", lines, "", {"AWS_ACCESS_KEY_ID": "AKIA1", "AWS_DEFAULT_REGION": "eu-1"})
    assert text == "failed (restic: key *** is wrong for rest:https://me:***@host/a in eu-1)"


def test_deleted_files_are_told_from_unreadable_ones():
    vanished = ["error: lstat data/a: no such file or directory", "Warning: at least one source file could not be read"]
    assert restic_output.only_vanished_files(vanished)
    assert not restic_output.only_vanished_files([*vanished, "error: read data/b: input/output error"])
    assert not restic_output.only_vanished_files([])


@pytest.mark.parametrize(
    ("line", "copied"),
    [
        ("[0:00] 75 files 0 B, total 20353 files 100.000 MiB, 0 errors", 0),
        ("[1:00:01] 1.50%  1652 files 1.500 MiB, total 20353 files 100.000 MiB, 0 errors ETA 0:07", 3 << 19),
        ("/data/a", None),
    ],
)
def test_progress_is_read_from_the_status_lines(line, copied):
    assert restic_output.progress_of(line) == copied
