"""`volume backup` with the node's real jobs and restic, on an SFTP target whose connection is cut or that is full."""

import asyncio
import os
import random
import sys
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from core.model import VolumeJob, VolumeJobKind, VolumeJobStatus
from manager.storage.volumes.orders import orders_for
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.repository_calls import DirectManagerCalls
from tests.support.memory.volume_agents import VolumeAgents, run_database
from tests.support.memory.volume_cluster import mount
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.servers.versions import PROJECT
from worker.volumes.backups import Backups
from worker.volumes.interfaces import VolumeError
from worker.volumes.mirror import PointInTimeCopy
from worker.volumes.restic import Repository, ResticError
from worker.volumes.restic_output import Fault

SFTP_SERVER = "/usr/lib/openssh/sftp-server"
pytestmark = [pytest.mark.programs("restic", SFTP_SERVER), pytest.mark.nightly]

VOLUMES = ("data", "wal")
CUTS = {
    "start": rb"/data/config",
    "middle of the first volume": rb"/data/data/\w\w/\w{64}.{100000}",
    "middle of the second volume": rb"/wal/data/\w\w/\w{64}.{100000}",
    "end": rb"/wal/snapshots/\w{64}-restic-temp",
}


class Home:
    """Runs the jobs BACKUP and RESTORE of w1. Folders take the place of the mirrors."""

    def __init__(self, agents: VolumeAgents, pyswarm: PyswarmCli, folder: Path) -> None:
        self._agents = agents
        self._pyswarm = pyswarm
        self.folder = folder
        self._storage = AsyncMock()
        self._storage.complete_folder.return_value = None
        managers = DirectManagerCalls(agents.cluster.store, agents["w1"].id, folder / "cache")
        self._backups = Backups(self._storage, None, self, managers, folder / "cache")

    @asynccontextmanager
    async def paused(self, members):
        yield [PointInTimeCopy(self.folder / job.name / "data", self._agents.cluster.clock.now()) for job, _ in members]

    def _jobs(self, kind: VolumeJobKind) -> list[VolumeJob]:
        orders = orders_for(self._agents.cluster.store, self._agents["w1"].id)
        return [job for job in orders.jobs if job.kind is kind]

    async def _result(self, job: VolumeJob) -> VolumeJobStatus:
        try:
            status = await self._backups.back_up(job, lambda status: None)
        except VolumeError as error:
            status = VolumeJobStatus(error=str(error))
        return replace(status, id=job.id, is_done=True)

    async def back_up(self, text: str) -> Result:
        for name in VOLUMES:
            (self.folder / name / "data").mkdir(parents=True, exist_ok=True)
            (self.folder / name / "data/text").write_text(text)
            (self.folder / name / "data/rows").write_bytes(random.randbytes(300_000))
        command = asyncio.create_task(self._pyswarm.run("volume", "backup", "data"))
        while not command.done():
            if jobs := self._jobs(VolumeJobKind.BACKUP):
                await self._agents.report("w1", jobs=tuple(await asyncio.gather(*map(self._result, jobs))))
                await self._agents.follow_orders()
            await asyncio.wait([command], timeout=0.03)
        return command.result()

    async def listed(self, *flags: str) -> list[list[str]]:
        return [(await self._pyswarm("volume", "backups", "-q", *flags, name)).lines for name in VOLUMES]

    async def restored_texts(self) -> list[str]:
        await self._pyswarm("volume", "restore", "--detach", "data")
        texts = []
        for job in self._jobs(VolumeJobKind.RESTORE):
            self._storage.work_folder.return_value = self.folder / job.id
            (self.folder / job.id).mkdir()
            await self._backups.restore(job, lambda status: None)
            texts.append((self.folder / job.id / "data/text").read_text())
        await self._pyswarm("volume", "move", "--cancel", "data")
        return texts


@pytest.fixture
async def home(cluster, pyswarm, tmp_path, monkeypatch) -> Home:
    """Return the home of two volumes that have one backup."""
    ssh = tmp_path / "bin/ssh"
    ssh.parent.mkdir()
    script = PROJECT / "tests/support/processes/cutting_ssh.py"
    ssh.write_text(f"#!/bin/sh\nexec {sys.executable} -IS {script} {SFTP_SERVER} {tmp_path}\n")
    ssh.chmod(0o755)
    monkeypatch.setenv("PATH", f"{ssh.parent}:{os.environ['PATH']}")
    monkeypatch.setattr("core.settings.retention.MANUAL_LIFETIME", -(1 << 62))  # so that only `keep` decides
    agents = await run_database(cluster, mount())
    await pyswarm("service", "update", "--detach", "--mount-add", "source=wal,target=/wal", "db")
    await agents.follow_orders(2)
    await pyswarm("secret", "create", "sftp-keys", "-", stdin=CREDENTIALS.decode())
    await pyswarm("volume", "target", "create", "--secret", "sftp-keys", "sftp", f"sftp:nas:{tmp_path}/nas")
    for name in VOLUMES:
        new_repository(tmp_path / "nas" / name)
        await pyswarm("volume", "update", name, "--backup", "sftp cron=0 0 1 7 * keep=1")
    found = Home(agents, pyswarm, tmp_path)
    assert (await found.back_up("complete")).exit == 0
    return found


@pytest.mark.parametrize("place", CUTS)
async def test_cut_backup_fails_and_is_neither_listed_nor_restored(home, pyswarm, place):
    for name in VOLUMES:
        await pyswarm("volume", "update", name, "--backup", "sftp cron=0 0 1 7 *")
    before = await home.listed()
    (home.folder / "cut").write_bytes(CUTS[place])
    failed = await home.back_up("cut")
    (home.folder / "down").unlink()
    assert failed.exit == 1
    assert "the backup of data failed" in failed.stderr
    assert await home.listed() == before
    assert await home.restored_texts() == ["complete", "complete"]
    assert (await home.back_up("later")).exit == 0
    assert [len(ids) for ids in await home.listed("--target", "sftp")] == [2, 2]


async def test_full_target_does_not_expire_the_last_complete_backup_for_a_partial_one(home, monkeypatch):
    before = await home.listed()
    (home.folder / "cut").write_bytes(CUTS["end"])
    await home.back_up("cut")
    (home.folder / "down").unlink()
    monkeypatch.setattr(Repository, "back_up", AsyncMock(side_effect=ResticError("a disk is full", Fault.FULL)))
    assert "a disk is full" in (await home.back_up("too large")).stderr
    assert await home.listed("--target", "sftp") == before
    assert await home.restored_texts() == ["complete", "complete"]


async def test_pause_stays_whole_while_a_partner_keeps_it(home, pyswarm):
    await pyswarm("volume", "update", "wal", "--backup", "sftp cron=0 0 1 7 * keep=2")
    for text in ("second", "third"):
        assert (await home.back_up(text)).exit == 0
    assert [len(ids) for ids in await home.listed("--target", "sftp")] == [2, 2]


async def test_full_target_deletes_whole_pauses_and_does_not_count_the_new_one(home, pyswarm, monkeypatch):
    await pyswarm("volume", "update", "wal", "--backup", "sftp cron=0 0 1 7 * keep=2")
    await home.back_up("second")
    before = await home.listed("--target", "sftp")
    await pyswarm("volume", "update", "wal", "--backup", "sftp cron=0 0 1 7 * keep=1")
    back_up = Repository.back_up

    async def full_for_wal(repository, folder, *arguments, **options):
        if folder.parent.name == "wal":
            raise ResticError("a disk is full", Fault.FULL)
        return await back_up(repository, folder, *arguments, **options)

    monkeypatch.setattr(Repository, "back_up", full_for_wal)
    assert "a disk is full" in (await home.back_up("too large")).stderr
    assert await home.listed("--target", "sftp") == [ids[1:] for ids in before]
