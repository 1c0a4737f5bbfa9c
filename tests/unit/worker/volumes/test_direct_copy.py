"""The fast path of a mirror's last round either gives an exact copy, or leaves the rest to rsync."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.data.file_trees import MEGABYTE, describe, overwrite_secretly
from worker.volumes import direct_copy, rsync_files
from worker.volumes.rsync_blocks import File


@pytest.fixture
def source(tmp_path) -> Path:
    folder = tmp_path / "source"
    (folder / "sub").mkdir(parents=True)
    for name in ("file", "sub/file", "a", "b"):
        (folder / name).write_bytes(os.urandom(20_000))
        os.utime(folder / name, (1, 1))
    for name in "ab":
        os.link(folder / name, folder / f"{name}-link")
    link(folder / "symlink", "a")
    subprocess.run(["cp", "--archive", folder, tmp_path / "copy"], check=True)
    return folder


def link(path: Path, target: str | Path) -> None:
    path.unlink(missing_ok=True)
    path.symlink_to(target)
    os.utime(path, (1, 1), follow_symlinks=False)


def swap_hard_links(folder: Path) -> None:
    for old, new in (("a", "x"), ("b", "a"), ("x", "b")):
        (folder / old).rename(folder / new)


def update(source: Path) -> set[str]:
    files = [File(os.fsdecode(path), found.st_size, found.st_mtime_ns) for path, found in rsync_files.files(source)]
    return direct_copy.update(source, source.with_name("copy"), files)


APPLIED = {
    "written": lambda folder: overwrite_secretly(folder / "sub/file"),
    "grown": lambda folder: (folder / "file").write_bytes(os.urandom(9 * MEGABYTE + 1)),
    "shrunk": lambda folder: os.truncate(folder / "file", 5),
    "new": lambda folder: (folder / "sub/new").write_text("new"),
    "deleted": lambda folder: (folder / "sub/file").unlink(),
    "renamed": lambda folder: (folder / "file").rename(folder / "sub/file"),
}
LEFT_TO_RSYNC = {
    "mode": lambda folder: (folder / "file").chmod(0o700),
    "mode of the top folder": lambda folder: folder.chmod(0o711),
    "new folder": lambda folder: (folder / "new").mkdir(),
    "deleted folder": lambda folder: shutil.rmtree(folder / "sub"),
    "other target": lambda folder: link(folder / "symlink", "b"),
    "other kind": lambda folder: link(folder / "file", "a"),
    "new hard link": lambda folder: os.link(folder / "file", folder / "new"),
    "other hard links": swap_hard_links,
}


@pytest.mark.parametrize("change", APPLIED)
def test_usual_changes_give_an_exact_copy(source, tmp_path, change):
    APPLIED[change](source)
    update(source)
    assert direct_copy.finish(source, tmp_path / "copy")
    assert describe(tmp_path / "copy") == describe(source)


@pytest.mark.parametrize("change", LEFT_TO_RSYNC)
def test_other_changes_are_detected(source, tmp_path, change):
    LEFT_TO_RSYNC[change](source)
    update(source)
    assert not direct_copy.finish(source, tmp_path / "copy")


def test_nothing_is_written_through_links_of_the_copy(source, tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir()
    shutil.rmtree(tmp_path / "copy/sub")
    link(tmp_path / "copy/sub", outside)
    link(tmp_path / "copy/file", outside / "missing")
    assert update(source) == set()
    assert not direct_copy.finish(source, tmp_path / "copy")
    assert not list(outside.iterdir())
