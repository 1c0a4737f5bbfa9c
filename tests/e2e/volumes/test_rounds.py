"""Rounds of rsync between two folders on real filesystems."""

import asyncio
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from core.clock import SECOND
from tests.support.data.file_trees import (
    MEGABYTE,
    ODD_NAMES,
    add_capability,
    describe,
    fill,
    mapped,
    mounted,
    overwrite_secretly,
)
from tests.support.servers.relays import runs
from tests.support.waiting import eventually
from worker.volumes import rsync
from worker.volumes.interfaces import VolumeError
from worker.volumes.rsync_files import TIME_RESOLUTION

pytestmark = pytest.mark.lab

COPY = """
import asyncio, sys
from worker.volumes import rsync
async def copy():
    async with rsync.copying(*sys.argv[1:]) as copier:
        await copier.round()
asyncio.run(copy())
"""


class Folders:
    def __init__(self, disk: Path) -> None:
        self.source, self.copy, self.data = disk / "source", disk / "copy", disk / "copy/data"
        self.source.mkdir()
        self.copy.mkdir()

    async def round(self, source_id: str = "volume/1", is_last: bool = False) -> None:
        async with rsync.copying(self.source, self.copy, source_id) as copier:
            await copier.round(is_last=is_last)

    async def first_round(self) -> None:
        """Copy the files when they are old enough to be skipped by later rounds."""
        await asyncio.sleep(TIME_RESOLUTION / SECOND)
        await self.round()

    async def wait_for_file(self, name: str) -> None:
        while not (self.data / name).exists():  # noqa: ASYNC110
            await asyncio.sleep(0.001)

    async def check_last_round(self, source_id: str = "volume/1") -> None:
        await self.round(source_id, is_last=True)
        assert describe(self.data) == describe(self.source)


@pytest.fixture
def folders(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Folders]:
    with mounted(tmp_path / "disk", getattr(request, "param", "ext4"), 100) as disk:
        yield Folders(disk)


@pytest.mark.parametrize("folders", ["ext4", "tmpfs"], indirect=True)
async def test_copy_keeps_all_attributes_and_late_writes(folders: Folders) -> None:
    fill(folders.source)
    (folders.source / "unchanged").write_text("data")
    with mapped(folders.source / "plain") as memory:
        await folders.first_round()
        assert describe(folders.data) == describe(folders.source)
        memory[:5] = b"later"
    for name in (b"link", b"holes", *ODD_NAMES):
        overwrite_secretly(folders.source / os.fsdecode(name))
    await folders.check_last_round()


async def test_last_round_follows_renames_and_new_kinds_and_skips_unchanged_files(folders: Folders) -> None:
    source = folders.source
    for name in ("a/same", "b/same", "folder/file", "file", "gone", "linked", "unchanged"):
        (source / name).parent.mkdir(exist_ok=True)
        (source / name).write_bytes(os.urandom(100))
        os.utime(source / name, (1, 1))
    os.link(source / "linked", source / "other")
    await folders.first_round()
    before = (folders.data / "unchanged").stat().st_ctime_ns
    for old, new in (("a", "x"), ("b", "a"), ("x", "b"), ("folder", "x"), ("file", "folder"), ("x", "file")):
        (source / old).rename(source / new)
    (source / "gone").unlink()
    (source / "other").unlink()
    (source / "other").write_bytes(os.urandom(100))
    await folders.check_last_round()
    assert (folders.data / "unchanged").stat().st_ctime_ns == before


async def test_one_process_finds_the_files_written_created_and_deleted_between_its_rounds(folders) -> None:
    fill(folders.source)
    await folders.first_round()
    async with rsync.copying(folders.source, folders.copy, "volume/1") as copier:
        await copier.round()
        overwrite_secretly(folders.source / "plain")
        overwrite_secretly(folders.source / "holes")
        (folders.source / "journal").write_text("new")
        (folders.source / "-dash").unlink()
        await copier.round(is_last=True)
    assert describe(folders.data) == describe(folders.source)


async def test_large_files_are_updated_in_place_unless_they_have_hard_links(folders: Folders) -> None:
    source, odd = folders.source, os.fsdecode(b"\xff\n")
    for name in ("grows", "shrinks", "punched", "program", "linked", odd):
        (source / name).write_bytes(os.urandom(2 * MEGABYTE + 1))
    add_capability(source / "program")
    os.link(source / "linked", source / "other")
    await folders.round()
    inodes = {name: (folders.data / name).stat().st_ino for name in ("grows", "shrinks", "punched", "program", odd)}
    os.truncate(source / "grows", 20 * MEGABYTE)
    os.truncate(source / "shrinks", MEGABYTE + 5)
    os.truncate(source / "punched", 0)
    os.truncate(source / "punched", 2 * MEGABYTE)
    overwrite_secretly(source / odd)
    (source / "other").unlink()
    (source / "other").write_bytes(os.urandom(2 * MEGABYTE + 1))
    await folders.check_last_round()
    assert inodes == {name: (folders.data / name).stat().st_ino for name in inodes}


async def test_large_file_is_not_written_through_a_symbolic_link_of_the_copy(folders: Folders, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("outside")
    (folders.source / "folder").symlink_to(tmp_path)
    await folders.round()
    (folders.source / "folder").unlink()
    (folders.source / "folder").mkdir()
    (folders.source / "folder/file").write_bytes(os.urandom(2 * MEGABYTE))
    await folders.check_last_round()
    assert (tmp_path / "file").read_text() == "outside"


async def test_copy_of_another_generation_is_compared_completely(folders: Folders) -> None:
    (folders.source / "file").write_bytes(os.urandom(100))
    await folders.first_round()
    overwrite_secretly(folders.data / "file")
    await folders.check_last_round("volume/2")


async def test_rounds_succeed_while_files_vanish_and_shrink(folders: Folders) -> None:
    is_running = True

    def change() -> None:
        while is_running:
            for number in range(30):
                (folders.source / "work" / str(number % 3)).mkdir(parents=True, exist_ok=True)
                (folders.source / "work" / str(number % 3) / str(number)).write_bytes(b"x" * 5000)
                (folders.source / "log").write_bytes(b"x" * (number % 2) * 2 * MEGABYTE)
            (folders.source / "work/large").write_bytes(b"x" * 2 * MEGABYTE)
            time.sleep(0.002)
            shutil.rmtree(folders.source / "work")

    changing = asyncio.create_task(asyncio.to_thread(change))
    try:
        for _ in range(3):
            await folders.round()
    finally:
        is_running = False
        await changing
    await folders.check_last_round()


async def test_cancelled_round_leaves_no_process_and_the_next_one_misses_nothing(folders: Folders) -> None:
    for number in range(2000):
        (folders.source / f"{number:04}").write_bytes(os.urandom(100))
    others = set(psutil.Process().children(recursive=True))
    copying = asyncio.create_task(folders.round())
    await folders.wait_for_file("0001")
    started = set(psutil.Process().children(recursive=True)) - others
    copying.cancel()
    await asyncio.wait([copying])
    assert started
    assert not [process for process in started if process.is_running()]
    overwrite_secretly(folders.source / "0000")
    await folders.check_last_round()


async def test_processes_end_when_the_daemon_is_killed(folders: Folders) -> None:
    for number in range(2000):
        (folders.source / f"{number:04}").write_text("data")
    daemon = await asyncio.create_subprocess_exec(sys.executable, "-c", COPY, folders.source, folders.copy, "volume/1")
    await folders.wait_for_file("0001")
    started = psutil.Process(daemon.pid).children(recursive=True)
    programs = [process for process in started if process.name() == "rsync"]
    for process in programs:
        process.suspend()  # otherwise, it would end by itself
    daemon.kill()
    await daemon.wait()
    assert programs
    await eventually("all processes have ended", lambda: not any(runs(process.pid) for process in started))


async def test_full_disk_is_reported(folders: Folders) -> None:
    (folders.source / "large").write_bytes(b"x" * 60 * MEGABYTE)
    with pytest.raises(rsync.NoSpace, match="is full"):
        await folders.round()


async def test_missing_rsync_names_the_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(VolumeError, match="install the package rsync"):
        rsync.copying(tmp_path, tmp_path, "volume/1")
