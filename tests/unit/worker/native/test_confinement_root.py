"""Links and special files in an image never lead the executor outside the container's root."""

import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from core.linux.inside_root import read_inside
from worker.executor.native.confinement.root import check_teams_targets, prepare_root, prepare_targets, user_in
from worker.task_errors import TaskError

ACCOUNT = "app:x:{0}:{0}::/:/bin/sh\n"


@pytest.fixture
def outside(tmp_path: Path) -> Path:
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/passwd").write_text(ACCOUNT.format(1))
    return tmp_path / "outside"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "root/etc").mkdir(parents=True)
    return tmp_path / "root"


@pytest.mark.parametrize("is_relative", [False, True])
def test_link_at_passwd_is_followed_inside_the_root(root, outside, is_relative):
    inside = root / ("outside" if is_relative else outside.relative_to("/"))
    (root / "etc/passwd").symlink_to("../../outside/passwd" if is_relative else outside / "passwd")
    with pytest.raises(TaskError, match="no user app"):
        user_in(root, "app")
    inside.mkdir(parents=True)
    (inside / "passwd").write_text(ACCOUNT.format(2))
    assert user_in(root, "app").uid == 2


@pytest.mark.parametrize("make", [os.mkfifo, os.mkdir, lambda path: path.symlink_to("passwd")])
def test_passwd_that_is_no_file_fails_the_task(root, make):
    make(root / "etc/passwd")
    with pytest.raises(TaskError, match="cannot read /etc/passwd"):
        user_in(root, "")


def test_file_above_the_limit_is_refused(outside):
    with pytest.raises(OSError, match="larger than 5 bytes"):
        read_inside(outside, "passwd", 5)


@pytest.mark.parametrize(
    "name", ["etc", "dev", "proc", "sys", "etc/hosts", "etc/resolv.conf", ".dockerenv", "etc/mtab"]
)
def test_preparing_the_root_changes_nothing_outside(root, outside, name):
    if name == "etc":
        (root / name).rmdir()
    (root / name).symlink_to(outside if name in ("etc", "dev", "proc", "sys") else outside / "new")
    prepare_root(root)
    assert [path.name for path in outside.iterdir()] == ["passwd"]
    for path in ("dev", "proc", "sys", "etc/hosts", "etc/resolv.conf"):
        assert (root / path).resolve(strict=True) == root / path


@pytest.mark.parametrize("target", ["/outside", "//outside", "../../outside", "missing/../../../outside"])
def test_targets_of_dangling_links_are_created_inside_the_root(root, outside, target):
    (root / "etc/link").symlink_to(target)
    file = {"destination": "/etc/link/a/file", "type": "bind", "source": str(outside / "passwd"), "options": []}
    prepare_targets(root, [file], "/etc/link/folder")
    assert ((root / "outside/a/file").is_file(), (root / "outside/folder").is_dir()) == (True, True)
    assert [path.name for path in outside.iterdir()] == ["passwd"]


def test_loop_of_links_is_refused(root):
    (root / "loop").symlink_to("loop")
    with pytest.raises(OSError, match="levels of symbolic links"):
        prepare_targets(root, [], "/loop")


def test_tmpfs_without_a_mode_gets_that_of_the_folder_that_it_hides(root, outside):
    for folder, mode in ((root / "data", 0o750), (root / "stated", 0o750), (outside / "in", 0o711)):
        folder.mkdir()
        folder.chmod(mode)
    (outside / "link").symlink_to(root / "data")
    volume = {"destination": "/volume", "type": "bind", "source": str(outside), "options": []}
    given = {"/data": [], "/stated": ["mode=700"], "/missing": [], "/volume/in": [], "/volume/link": []}
    mounts = [{"destination": path, "type": "tmpfs", "options": options} for path, options in given.items()]
    prepare_targets(root, [volume, *mounts], "/")
    assert list(given.values()) == [["mode=750"], ["mode=700"], [], ["mode=711"], []]


@pytest.mark.parametrize(
    ("volume", "is_refused"),
    [
        ("/proc", True),
        ("/link/sys", True),
        ("/top", True),
        ("/back", True),
        ("/files/out", True),
        ("/files/in", False),
        ("/data", False),
    ],
)
def test_teams_image_cannot_lead_a_volume_into_the_systems_folders(
    tmp_path: Path, volume: str, is_refused: bool
) -> None:
    for link, target in {
        "link": "/proc",
        "top": "/",
        "back": "/proc/net/../../self",
        "source/out": "../dev",
        "source/in": "/data",
    }.items():
        (tmp_path / link).parent.mkdir(exist_ok=True)
        (tmp_path / link).symlink_to(target)
    paths = ("/dev", "/dev/pts", "/files", volume)
    mounts = [{"destination": path, "type": "bind", "source": str(tmp_path / "source")} for path in paths]
    with pytest.raises(TaskError, match="would replace") if is_refused else nullcontext():
        check_teams_targets(tmp_path, {volume}, mounts)
