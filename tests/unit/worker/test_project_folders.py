"""The unpacked files of tasks on a node, also after a crash at each file operation."""

import itertools
import os
from contextlib import suppress
from pathlib import Path

import pytest

from core.docker.project_files import ROOT
from tests.support.file_operations import Died, counted
from worker.project_files import folders as module
from worker.project_files.empty_folders import give_access
from worker.project_files.folders import Folders
from worker.project_files.subpaths import Subpaths
from worker.task_errors import TaskError

DIGEST = "sha256:" + "a" * 64
ME = (os.getuid(), os.getgid())


@pytest.fixture(autouse=True)
def _no_syncs(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    monkeypatch.setattr(module, "sync_filesystem", lambda folder: None)


def unpack(folder: Path) -> None:
    (folder / ROOT).mkdir()
    (folder / ROOT / "last").mkdir()


def contents(folder: Path) -> list[Path]:
    return [Path(top, ROOT) for top, names, _ in os.walk(folder) if ROOT in names]


def test_tasks_share_read_only_files_until_the_last_has_ended_also_after_a_restart(tmp_path):
    folders = Folders(tmp_path / "files")
    assert not folders.provide("a", 0, DIGEST, True, None)
    assert folders.provide("a", 0, DIGEST, True, unpack)
    assert folders.provide("b", 3, DIGEST, True, None)
    assert contents(tmp_path) == [folders.source("a", 0)] == [folders.source("b", 3)]
    assert (tmp_path / "files").stat().st_mode & 0o777 == 0o700
    folders = Folders(tmp_path / "files")
    folders.sweep(["b"])
    assert contents(tmp_path) == [folders.source("b", 3)]
    folders.release("b")
    assert contents(tmp_path) == []


def test_each_task_has_its_own_writable_copy(tmp_path):
    folders = Folders(tmp_path)
    folders.provide("a", 0, DIGEST, True, unpack)
    assert not folders.provide("b", 0, DIGEST, False, None)
    for task in ("b", "c"):
        folders.provide(task, 0, DIGEST, False, unpack)
    folders.release("c")
    assert sorted(contents(tmp_path)) == [folders.source("a", 0), folders.source("b", 0)]


def test_crash_never_leaves_partial_files_in_use(tmp_path):
    for last in itertools.count(1):
        with counted(last) as operations, suppress(Died):
            Folders(tmp_path / str(last)).provide("a", 0, DIGEST, True, unpack)
        folders = Folders(tmp_path / str(last))
        folders.sweep(["a"])
        folders.provide("a", 0, DIGEST, True, unpack)
        assert contents(tmp_path / str(last)) == [folders.source("a", 0)]
        assert (folders.source("a", 0) / "last").exists()
        if len(operations.done) < last:
            break
    assert last > 5


def test_missing_part_of_a_volume_is_created_but_no_link_is_followed(tmp_path):
    subpaths, data = Subpaths(tmp_path / "subpaths"), tmp_path / "data"
    data.mkdir()
    subpaths.provide("a", 0, data, "new/folder", ME)
    assert (data / "new/folder").stat().st_mode & 0o777 == 0o755
    (data / "link").symlink_to(tmp_path)
    for path in ("link", "link/outside", "../outside"):
        with pytest.raises(TaskError, match=r"symbolic link|outside the volume"):
            subpaths.provide("a", 0, data, path, ME)
    assert not (tmp_path / "outside").exists()


@pytest.mark.root
@pytest.mark.parametrize("subpath", ["", "part"])
@pytest.mark.parametrize(
    ("before", "files", "user", "after"),
    [
        ((0, 0o755), [], 472, (472, 0o755)),
        ((0, 0o755), [".gitkeep"], 472, (472, 0o755)),
        ((1000, 0o755), [], 472, (1000, 0o777)),
        ((1000, 0o755), [], 1000, (1000, 0o755)),
        ((1000, 0o755), [], 0, (1000, 0o755)),
        ((999, 0o700), [], 472, (999, 0o700)),
        ((0, 0o755), ["rows"], 472, (0, 0o755)),
    ],
)
def test_user_gets_access_only_to_an_unused_folder(tmp_path, subpath, before, files, user, after):
    root = 100_000
    folder = tmp_path / "data" / subpath
    folder.mkdir(parents=True)
    for name in files:
        (folder / name).touch()
    os.chown(folder, root + before[0], root)
    folder.chmod(before[1])
    give_access(tmp_path / "data", subpath, (root, root), user)
    assert (folder.stat().st_uid - root, folder.stat().st_mode & 0o777) == after
