"""Marker files and copies on disk, also after a crash or a power cut at each file operation."""

import errno
import itertools
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from core.model import CopyKind
from tests.support.file_operations import Died, counted
from worker.volumes.disk import COPIES, Content, Disk
from worker.volumes.engine import EngineVolume, VolumesFolder
from worker.volumes.interfaces import VolumeError
from worker.volumes.reconciler import MAX_VOLUMES, report_of
from worker.volumes.rules import Marker
from worker.volumes.storage import Found, Inventory

OLD, NEW = Marker("v", 1), Marker("v", 2)
NOW = 1_700_000_000 * 10**9


def disk_in(folder: Path) -> Disk:
    (folder / "volumes").mkdir(parents=True, exist_ok=True)
    return Disk(VolumesFolder(folder / "volumes", (os.getuid(), os.getgid())))


def add_copy(disk: Disk, copy_id: str, text: str, name: str = "db", at: int = NOW) -> None:
    (disk.begin(name, copy_id, CopyKind.INCOMING, NOW) / "data" / "file").write_text(text)
    disk.complete(name, copy_id, at)


def filled(folder: Path) -> Disk:
    """Return a disk with a volume that has the text `old`, and a copy that has the text `new`."""
    disk = disk_in(folder)
    disk.mark("db", OLD)
    (disk.data("db") / "file").write_text("old")
    add_copy(disk, "incoming", "new")
    return disk


def texts_of_copies(disk: Disk) -> list[str]:
    return [(disk.copy_data("db", copy.id) / "file").read_text() for copy in disk.copies()]


def text_of_volume(disk: Disk) -> list[str]:
    return [file.read_text() for file in disk.data("db").glob("file")]


@pytest.fixture(autouse=True)
def _no_syncs(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)


@pytest.fixture(params=[None, OSError(errno.ENOSPC, "full")], ids=["crash", "full disk"])
def interrupted(request, tmp_path):
    """Return a function that interrupts a change at each of its file operations, and yields the disk afterwards."""

    def disks(change: Callable[[Disk], None], prepare: Callable[[Path], Disk] = filled) -> Iterator[Disk]:
        for last in itertools.count(1):
            disk = prepare(tmp_path / str(last))
            with counted(last, error=request.param) as operations, suppress(Died, OSError):
                change(disk)
            yield disk_in(tmp_path / str(last))
            if len(operations.done) < last:
                assert last > 5
                return

    return disks


def test_interrupted_install_loses_no_data_and_marks_only_the_right_data(interrupted):
    for disk in interrupted(lambda disk: disk.install("db", "incoming", NEW, NOW)):
        content = disk.content("db")
        assert sorted(text_of_volume(disk) + texts_of_copies(disk)) == ["new", "old"]
        if content.exists:
            assert text_of_volume(disk) == [{OLD: "old", NEW: "new"}[content.marker]]
        if content.marker != NEW:
            disk.install("db", "incoming", NEW, NOW)
        assert (disk.content("db"), text_of_volume(disk)) == (Content(NEW, exists=True), ["new"])
        assert texts_of_copies(disk) == ["old"]


def test_interrupted_setting_aside_loses_no_data_and_can_be_repeated(interrupted):
    for disk in interrupted(lambda disk: disk.set_aside("db", NOW, NOW + 1)):
        content = disk.content("db")
        assert sorted(text_of_volume(disk) + texts_of_copies(disk)) == ["new", "old"]
        assert content.exists == (text_of_volume(disk) == ["old"])
        if content.marker == OLD:
            disk.set_aside("db", NOW, NOW + 1)
        assert (disk.content("db"), os.listdir(disk.data("db"))) == (Content(), [])
        assert [copy.expires_at for copy in disk.copies()] == [NOW + 1, 0]


def test_interrupted_replacement_always_leaves_a_complete_copy(interrupted):
    def with_standby(folder: Path) -> Disk:
        disk = filled(folder)
        add_copy(disk, "standby", "earlier")
        return disk

    for disk in interrupted(lambda disk: disk.replace(["db"], "standby", by="incoming"), with_standby):
        assert disk.complete_copy("db", "standby") is not None
        assert texts_of_copies(disk) in (["new", "earlier"], ["new"])


def with_two_standby_copies(folder: Path, new_at: int = NOW) -> Disk:
    disk = filled(folder)
    add_copy(disk, "standby", "earlier", "db", NOW - 1)
    add_copy(disk, "standby", "earlier", "log", NOW - 1)
    if new_at:
        add_copy(disk, "incoming", "new", "log", new_at)
    return disk


def test_interrupted_replacement_of_two_copies_replaces_both_or_none(interrupted):
    for disk in interrupted(lambda disk: disk.replace(["db", "log"], "standby", "incoming"), with_two_standby_copies):
        disk.discard("log", "incoming")  # as the next run does
        assert disk.complete_copy("db", "standby").at == disk.complete_copy("log", "standby").at
    assert disk.complete_copy("log", "standby").at == NOW


@pytest.mark.parametrize("new_at", [0, NOW + 1], ids=["missing", "of another time"])
def test_copy_is_not_replaced_without_a_matching_copy_of_its_partner(tmp_path, new_at):
    disk = with_two_standby_copies(tmp_path, new_at)
    disk.replace(["db", "log"], "standby", by="incoming")
    assert disk.complete_copy("db", "standby").at == NOW - 1


def test_each_rename_is_synced_before_the_next_one(tmp_path):
    """So a power cut leaves one of the states that the tests above check."""
    disk = filled(tmp_path)
    with counted() as operations:
        disk.install("db", "incoming", NEW, NOW)
    following = {"write": ["fsync"], "replace": ["fsync"], "rename": ["fsync", "fsync"]}
    for index, name in enumerate(operations.done, start=1):
        syncs = following.get(name, [])
        assert operations.done[index : index + len(syncs)] == syncs


def test_empty_volume_leaves_no_copy(tmp_path):
    disk = disk_in(tmp_path)
    disk.mark("db", OLD)
    disk.set_aside("db", NOW)
    assert (disk.content("db"), disk.copies()) == (Content(), [])


def test_new_data_in_a_folder_that_was_left_empty_is_a_volume_without_a_marker(tmp_path):
    disk = filled(tmp_path)
    disk.set_aside("db", NOW)
    (disk.data("db") / "file").write_text("later")
    assert disk.content("db") == Content(exists=True)
    disk.set_aside("db", NOW)
    assert texts_of_copies(disk) == ["old", "later", "new"]


def test_copies_are_private_and_outside_the_engines_folder(tmp_path):
    filled(tmp_path)
    assert os.listdir(tmp_path / "volumes") == ["db"]
    assert stat.S_IMODE((tmp_path / COPIES).stat().st_mode) == 0o700


@pytest.mark.parametrize("damage", [b"", b"[]", b'{"volume_id": 1}', b"\xff"])
def test_damaged_files_count_as_no_marker_and_as_a_copy_that_never_expires(tmp_path, damage):
    disk = filled(tmp_path)
    for file in tmp_path.rglob("*.json"):
        file.write_bytes(damage)
    assert disk.content("db") == Content(exists=True)
    assert [(copy.kind, copy.expires_at) for copy in disk.copies()] == [(CopyKind.SET_ASIDE, 0)]


@pytest.mark.parametrize("name", ["", ".", "..", "../db", "/db", "a/b", "-rf", ".trash", "a\n", "a\0", "a~", "a" * 256])
def test_invalid_names_are_refused_and_change_nothing(tmp_path, name):
    disk = filled(tmp_path / "engine")
    before = sorted(tmp_path.rglob("*"))
    changes = [
        lambda: disk.mark(name, NEW),
        lambda: disk.set_aside(name, NOW),
        lambda: disk.install("db", name, NEW, NOW),
        lambda: disk.begin(name, "copy", CopyKind.MIRROR, NOW),
        lambda: disk.begin("db", name, CopyKind.MIRROR, NOW),
        lambda: disk.replace(["db"], name, by="incoming"),
        lambda: disk.discard("db", name),
        lambda: disk.discard(name, "incoming"),
    ]
    for change in changes:
        with pytest.raises(VolumeError, match="invalid name"):
            change()
    assert sorted(tmp_path.rglob("*")) == before


def test_report_is_limited_and_prefers_marked_volumes(tmp_path):
    contents = {f"a{number}": Content(exists=True) for number in range(MAX_VOLUMES)} | {"z": Content(OLD, exists=True)}
    volumes = {name: Found(EngineVolume(name), content) for name, content in contents.items()}
    report = report_of(Inventory(volumes, (), {}, False, disk_in(tmp_path)), {}, lambda path: 0, ())
    assert (len(report.volumes), report.volumes[0].name) == (MAX_VOLUMES, "z")


def test_only_volumes_that_are_gone_count_as_removed(tmp_path):
    disk = filled(tmp_path)
    disk.note_removed({"db": OLD, "gone": NEW})
    assert disk_in(tmp_path).removed() == {"gone": NEW}


def fill(disk: Disk) -> None:
    (content := disk.filling_folder("db") / "content").mkdir(parents=True)
    (content / "file").write_text("first")
    disk.fill("db", content)


def new_volume(folder: Path) -> Disk:
    disk = disk_in(folder)
    disk.mark("db", OLD)
    return disk


def test_volume_counts_as_filled_exactly_if_it_has_all_files_of_the_project(interrupted):
    outcomes = {(disk.is_filled("db"), *text_of_volume(disk)) for disk in interrupted(fill, new_volume)}
    assert outcomes == {(False,), (True, "first")}


def test_volume_that_was_emptied_is_filled_again_only_after_it_was_set_aside(tmp_path):
    disk = new_volume(tmp_path)
    fill(disk)
    (disk.data("db") / "file").unlink()
    assert disk.is_filled("db")
    disk.set_aside("db", NOW)
    assert not disk.is_filled("db")


def test_empty_volume_that_was_moved_or_restored_counts_as_filled(tmp_path):
    disk = disk_in(tmp_path)
    disk.begin("db", "incoming", CopyKind.INCOMING, NOW)
    disk.complete("db", "incoming", NOW)
    disk.install("db", "incoming", NEW, NOW)
    assert disk.is_filled("db")
