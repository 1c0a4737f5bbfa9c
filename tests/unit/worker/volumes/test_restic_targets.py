"""Runs the installed restic on an SFTP server and on a full disk, and compares its retention with ours."""

import json
import os
import random
import subprocess
from base64 import b64encode
from datetime import datetime
from functools import partial
from pathlib import Path

import pytest

from core.clock import SECOND
from core.event_loop import EventLoop
from core.settings.retention import Retention
from tests.support.servers.repositories import CREDENTIALS, new_repository, start_restic
from tests.support.system.ssh import Laptop
from worker.volumes import expiry
from worker.volumes.restic import Repository, ResticError
from worker.volumes.restic_output import Fault

LOOP = EventLoop
pytestmark = [pytest.mark.programs("restic"), pytest.mark.nightly]
MIB = 1 << 20


async def back_up(repository: Repository, parent: Path, at: int, size: int = 1) -> str:
    (parent / "data").mkdir(exist_ok=True)
    (parent / "data/file").write_bytes(random.randbytes(size))
    return await repository.back_up(parent / "data", "a", at, size)


@pytest.fixture
def laptop(tmp_path, monkeypatch) -> Laptop:
    """Lets ssh reach the SFTP server `nas`, which has a banner."""
    laptop = Laptop(tmp_path)
    (tmp_path / "banner").write_text("Unauthorized access is forbidden.\nIdle timeout: 5 minutes.\n")
    laptop.local_sshd("nas", f"Banner {tmp_path}/banner", "Subsystem sftp internal-sftp", "PasswordAuthentication no")
    monkeypatch.setenv("PATH", laptop.environment["PATH"])
    return laptop


@pytest.mark.root
@pytest.mark.programs("sshd")
async def test_banner_does_not_prevent_backups(laptop, tmp_path):
    repository = Repository(f"sftp:root@nas:{tmp_path}/new", CREDENTIALS, tmp_path / "cache")
    await repository.open(create=True)
    assert await back_up(repository, tmp_path, SECOND)


@pytest.mark.root
@pytest.mark.programs("sshd")
@pytest.mark.parametrize("server", ["sftp:root@nas:", "sftp://root@nas:23/"])
async def test_machine_without_ssh_files_logs_in_with_the_secret(server, laptop, tmp_path):
    url = server + new_repository(tmp_path / "repository")
    credentials = CREDENTIALS
    for name, file in ((b"SSH_KEY", laptop.folder / "key"), (b"SSH_KNOWN_HOSTS", laptop.known_hosts)):
        credentials += b"\n%s=%s" % (name, b64encode(file.read_bytes()))
        file.unlink()
    with pytest.raises(ResticError, match="put SSH_KEY and SSH_KNOWN_HOSTS into the target's secret"):
        await Repository(url, CREDENTIALS, tmp_path / "cache").open()
    await Repository(url, credentials, tmp_path / "cache").open()


@pytest.fixture
def small_disk(tmp_path):
    folder = tmp_path / "disk"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=7m", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", folder], check=True)


@pytest.mark.root
@pytest.mark.programs("sshd")
@pytest.mark.timeout(900)  # restic 0.14 repeats each failed upload over SFTP for a minute
@pytest.mark.parametrize("server", ["", "sftp:root@nas:"], ids=["folder", "sftp"])
async def test_full_target_takes_backups_again_with_a_lower_keep(server, laptop, small_disk, tmp_path):
    repository = Repository(server + new_repository(small_disk / "data"), CREDENTIALS, tmp_path / "cache")
    stored = [await back_up(repository, tmp_path, number * SECOND, 2 * MIB) for number in (1, 2, 3)]
    free_blocks = os.statvfs(small_disk).f_bfree
    store = partial(back_up, repository, tmp_path, 4 * SECOND, 2 * MIB)
    with pytest.raises(ResticError, match="lower `keep`") as raised:
        await expiry.making_room({repository: Retention("a", {"last": 3})}, store)
    assert raised.value.fault is Fault.FULL
    assert os.statvfs(small_disk).f_bfree >= free_blocks
    newest = await expiry.making_room({repository: Retention("a", {"last": 1})}, store)
    assert [item.id for item in await repository.snapshots()] == [stored[-1], newest]
    await repository.check("1/1")


async def test_keep_means_the_same_as_in_restic(tmp_path):
    repository = Repository(new_repository(tmp_path / "repository"), CREDENTIALS, tmp_path / "cache")
    moments = ["2023-06-01 00:00", "2024-11-30 23:59", "2024-12-29 23:59", "2024-12-30 00:00", "2024-12-31 23:59"]
    moments += ["2025-01-01 00:00", "2025-01-01 00:59", "2025-01-01 01:00", "2025-01-06 01:00"]
    for moment in moments:
        await back_up(repository, tmp_path, int(datetime.fromisoformat(f"{moment}Z").timestamp()) * SECOND)
    snapshots = await repository.snapshots()
    for period in ("last", "hourly", "daily", "weekly", "monthly", "yearly"):
        arguments = ("forget", "--dry-run", "--json", f"--keep-{period}=3")
        output, _ = start_restic(tmp_path / "repository", *arguments, stdout=subprocess.PIPE).communicate()
        (group,) = json.loads(output)
        expired = Retention("a", {period: 3}).expired(snapshots, snapshots[-1].at)
        assert {item.id for item in expired} == {item["id"][:8] for item in group["remove"]}, period
