"""A node whose volume is on a file server that hangs. tests/e2e/uploads/test_nfs.py has a real one."""

import asyncio
import errno
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.linux import filesystems
from core.model.status import ReportCode
from tests.unit.worker.agents import watching
from worker.disks import shares
from worker.engine.calls import EngineError, without_mount_options
from worker.executor.controller import _slot
from worker.executor.docker.volumes import DockerVolumes
from worker.hangs import HangWatch
from worker.threads import in_own_thread
from worker.volumes.disk import Disk
from worker.volumes.engine import VolumesFolder


class Mounts:
    """The kernel's table of mounts."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self.clear()

    def add(self, point: Path, kind: str = "nfs4") -> None:
        escaped = str(point).replace(" ", "\\040")
        with self._file.open("a") as file:
            file.write(f"25 2 0:52 / {escaped} rw shared:9 - {kind} :/export rw\n")

    def clear(self) -> None:
        self._file.write_text("")


@pytest.fixture
def mounts(tmp_path: Path, monkeypatch) -> Mounts:
    monkeypatch.setattr(filesystems, "_MOUNTS", tmp_path / "mountinfo")
    return Mounts(tmp_path / "mountinfo")


@pytest.fixture
def folder(tmp_path: Path, mounts: Mounts) -> VolumesFolder:
    """Docker's folder with the volume `db`, and the mounted share `uploads`."""
    for name in ("db", "uploads"):
        (tmp_path / "volumes" / name / "_data").mkdir(parents=True)
    mounts.add(tmp_path / "volumes/uploads/_data")
    return VolumesFolder(tmp_path / "volumes")


def test_only_network_mounts_of_volumes_count_as_shares(mounts):
    mounts.add(Path("/my data/volumes/a/_data"))
    mounts.add(Path("/my data/volumes/b/_data"), "tmpfs")
    mounts.add(Path("/my data/mounts/c/task-0.device"), "cifs")
    mounts.add(Path("/my data"))
    assert VolumesFolder(Path("/my data/volumes")).mounted_shares() == {"a": Path("/my data/volumes/a/_data")}
    assert list(VolumesFolder(Path("/my data/volumes"), mounts=Path("/my data/mounts")).mounted_shares()) == ["c"]


def test_inventory_does_not_touch_the_data_folder(folder, monkeypatch):
    disk = Disk(folder)
    with monkeypatch.context() as patch:
        patch.setattr(Path, "is_dir", Mock(side_effect=AssertionError("this would hang")))
        found = [disk.content(name).exists for name in ("uploads", "missing")]
    assert found == [True, False]


@pytest.mark.parametrize("end", ["response", "unmount"])
async def test_share_is_reported_until_it_responds_or_is_unmounted(folder, mounts, monkeypatch, end):
    requests: list[asyncio.Future[bool]] = []

    def send(call) -> asyncio.Future[bool]:
        requests.append(asyncio.get_running_loop().create_future())
        return requests[-1]

    monkeypatch.setattr(shares, "in_own_thread", send)
    watch = HangWatch(lambda: None)
    async with watching(watch, shares.share_check(folder, "uploads")):
        await asyncio.sleep(60)
        assert [(report.code, report.ids) for report in watch.reports] == [(ReportCode.HUNG_SHARE, ("uploads",))]
        assert len(requests) == 1
        if end == "response":
            requests[0].set_result(True)
        else:
            mounts.clear()
        await asyncio.sleep(5)
        assert watch.reports == ()


async def test_share_that_only_gives_errors_is_reported(folder, monkeypatch):
    async def call_here(call):
        return call()

    monkeypatch.setattr(shares, "in_own_thread", lambda call: asyncio.create_task(call_here(call)))
    monkeypatch.setattr(os, "statvfs", Mock(side_effect=OSError(errno.ESTALE, "stale")))
    watch = HangWatch(lambda: None)
    async with watching(watch, shares.share_check(folder, "uploads")):
        await asyncio.sleep(60)
        assert watch.reports


class OldEngine:
    """Like version 20.10, it hangs if it has to describe `uploads` while that server hangs."""

    def __init__(self, folder: VolumesFolder) -> None:
        self.responds = asyncio.Event()
        self.lists = 0
        self._folder = folder.path

    async def info(self):
        return {"DockerRootDir": str(self._folder.parent)}

    async def volumes(self):
        self.lists += 1
        return [await self.volume(path.name) for path in self._folder.glob("*/")]

    async def volume(self, name):
        if not (self._folder / name).is_dir():
            raise EngineError(404, "no such volume")
        if name == "uploads":
            await self.responds.wait()
        return {"Name": name, "Driver": "local"}


async def test_volumes_are_listed_while_the_engine_waits_for_a_share(folder):
    engine = OldEngine(folder)
    volumes = DockerVolumes(engine)

    async def names() -> list[str]:
        return sorted(volume.name for volume in await volumes.volumes())

    engine.responds.set()
    assert await names() == ["db", "uploads"]
    engine.responds.clear()
    (folder.path / "metadata.db").touch()
    assert await names() == ["db", "uploads"]
    (folder.path / "db").rename(folder.path / "new")
    assert await names() == ["new", "uploads"]
    assert engine.lists == 2
    engine.responds.set()
    await asyncio.sleep(1)
    assert (await names(), engine.lists) == (["new", "uploads"], 3)


@pytest.mark.parametrize("options", ["username=a,password=hunter2", "pass=hun: ter2, data: x,vers=3"])
def test_error_of_a_mount_loses_its_options(options):
    mount = "failed to mount local volume: mount //nas/a:/var/lib/docker/volumes/a/_data, flags: 0x1"
    assert without_mount_options(f"{mount}, data: {options}: permission denied") == f"{mount}: permission denied"


async def test_call_that_hangs_gives_up_its_slot():
    slots = asyncio.Semaphore(1)
    responds = asyncio.Event()

    async def hang() -> None:
        async with _slot(slots):
            await responds.wait()

    hanging = asyncio.create_task(hang())
    await asyncio.sleep(1)
    assert slots.locked()
    async with asyncio.timeout(60), _slot(slots):
        responds.set()
        await hanging
        assert slots.locked()  # the first call has not released it twice
    assert not slots.locked()


def test_call_in_its_own_thread_passes_its_error_on():
    async def call() -> None:
        await in_own_thread(os.stat, "/missing/file")

    with pytest.raises(FileNotFoundError):
        asyncio.run(call())


def test_blocked_call_does_not_keep_the_process_from_ending():
    script = (
        "import asyncio, time, worker.threads\n"
        "async def main(): worker.threads.in_own_thread(time.sleep, 600)\n"
        "asyncio.run(main())"
    )
    subprocess.run([sys.executable, "-c", script], check=True, timeout=60)
