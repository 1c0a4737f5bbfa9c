"""The archives of a project's files: written by the client, and unpacked by a node."""

import io
import os
import socket
import stat
import tarfile
from pathlib import Path, PurePosixPath

import pytest

from core.docker.project_files import MAX_BYTES, ROOT
from core.errors import FailedPrecondition, ResourceExhausted
from pyswarm.client.project_files import archive
from pyswarm.client.project_files.archive import Entry, Tree, measure, scan
from tests.support.data.file_trees import ODD_NAMES
from worker.project_files.archive import unpack
from worker.task_errors import TaskError

ME = (os.getuid(), os.getgid())
NAMES = ("plain", "größe 日本.txt", "long" * 60, *map(os.fsdecode, ODD_NAMES))


def project(folder: Path, names=NAMES, umask=0o022) -> Path:
    (folder / "sub/empty").mkdir(parents=True)
    for name in (*names, "sub/run.sh"):
        (folder / name).write_bytes(os.fsencode(name) * 40)
    for path in (folder, *folder.rglob("*")):
        path.chmod((0o777 if path.is_dir() or path.suffix == ".sh" else 0o666) & ~umask)
    (folder / "absolute").symlink_to("/etc/passwd")
    (folder / "outside").symlink_to("../..")
    return folder


def digest(folder: Path, *hidden: str) -> str:
    points = dict.fromkeys(map(PurePosixPath, hidden), True)
    return measure(scan(folder, points).portable().with_mount_points(points).chunks())[0]


def described(folder: Path) -> dict[str, object]:
    def content(path: Path) -> object:
        return os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes()

    paths = [folder, *(Path(top, name) for top, folders, files in os.walk(folder) for name in folders + files)]
    return {str(path.relative_to(folder)): (path.lstat().st_mode, content(path)) for path in paths}


def unpacked(data: bytes, tmp_path: Path, root=ME) -> Path:
    (tmp_path / "archive").write_bytes(data)
    (tmp_path / "node").mkdir()
    unpack(tmp_path / "archive", tmp_path / "node", root)
    return tmp_path / "node" / ROOT


def tar_of(*entries: tuple[str, bytes, str]) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, kind, link in entries:
            info = tarfile.TarInfo(name)
            info.type, info.linkname, info.mode = kind, link, 0o755
            tar.addfile(info)
    return data.getvalue()


def test_node_gets_names_modes_links_and_empty_folders(tmp_path):
    folder = project(tmp_path / "project")
    os.utime(folder / "plain", (5, 5))
    content = unpacked(b"".join(scan(folder).portable().chunks()), tmp_path)
    assert described(content) == described(folder)
    assert (content / "plain").stat().st_mtime >= folder.stat().st_mtime  # else a web server's ETag would never change


def web_project(folder: Path) -> Path:
    """Return a project with names that sort before a dot, and before a slash."""
    project(folder, (*NAMES, "+page.svelte", "sub-folder", "sub.txt"))
    project(folder / "(auth)", ["+page.svelte"])
    return folder


def test_node_unpacks_an_archive_whose_root_is_not_first(tmp_path):
    """Version 0.4.0 stored this order if the client had Python 3.12 or later."""
    tree = scan(web_project(tmp_path / "project")).portable()
    entries = sorted(tree.entries, key=lambda entry: str(entry.name).split("/"))
    assert entries[0].name.parts
    content = unpacked(b"".join(Tree(tree.root, entries).chunks()), tmp_path)
    assert described(content) == described(tree.root)


def test_digest_is_that_of_version_0_4_with_python_3_11(tmp_path):
    known = "sha256:4668b89b457dc8fe6f7c60fcca780dd77e19813faa30ae530ed39414d810f43b"
    assert digest(web_project(tmp_path / "project"), "(auth)/cache", "#data") == known


def test_single_file_is_reached_through_a_link(tmp_path):
    (tmp_path / "file").write_text("text")
    (tmp_path / "file").chmod(0o644)
    (tmp_path / "link").symlink_to("file")
    assert unpacked(b"".join(scan(tmp_path / "link").portable().chunks()), tmp_path).read_text() == "text"


def test_first_content_of_a_volume_keeps_times_and_modes(tmp_path):
    folder = project(tmp_path / "project", umask=0o007)
    os.utime(folder / "sub", (5, 5))
    content = unpacked(b"".join(scan(folder).chunks()), tmp_path, root=(0, 0))
    assert (described(content), (content / "sub").stat().st_mtime) == (described(folder), 5)


@pytest.mark.root
def test_owners_are_relative_to_the_root_of_containers(tmp_path):
    (tmp_path / "project").mkdir()
    (tmp_path / "project/file").touch()
    (tmp_path / "project/link").symlink_to("file")
    os.lchown(tmp_path / "project/file", 7, 8)
    (tmp_path / "project/file").chmod(0o4755)
    content = unpacked(b"".join(scan(tmp_path / "project").chunks()), tmp_path, root=(1000, 2000))
    found = [(content / name).lstat() for name in (".", "file", "link")]
    assert [(status.st_uid, status.st_gid) for status in found] == [(1000, 2000), (1007, 2008), (1000, 2000)]
    assert stat.S_IMODE(found[1].st_mode) == 0o4755


def test_digest_does_not_depend_on_place_order_time_or_umask(tmp_path):
    other = project(tmp_path / "clone", NAMES[::-1], umask=0o002)
    os.utime(other / "plain", (5, 5))
    # A change of this digest would restart all services that mount files.
    known = "sha256:26af968cb0d3a9c9180711498ae7310166405ad53f1904559ee67054f26341cf"
    assert digest(other) == digest(project(tmp_path / "project")) == known


@pytest.mark.parametrize(
    "change",
    [
        lambda folder: (folder / "plain").write_bytes(b"PLAIN" * 40),
        lambda folder: (folder / "plain").chmod(0o755),
        lambda folder: (folder / "plain").rename(folder / "plain2"),
        lambda folder: (folder / "sub/empty").rmdir(),
    ],
)
def test_digest_changes_with_the_content(tmp_path, change):
    before = digest(project(tmp_path / "project"))
    change(tmp_path / "project")
    assert digest(tmp_path / "project") != before


@pytest.mark.parametrize(("mode", "owner"), [(0o644, (0, 0)), (0o600, (7, 8)), (0o640, (7, 8)), (0o744, (7, 8))])
def test_owner_is_kept_only_where_it_decides_who_can_read_or_run(mode, owner):
    tree = Tree(Path(), [Entry(PurePosixPath(), stat.S_IFREG | mode, owner=(7, 8))]).portable()
    assert tree.entries == [Entry(PurePosixPath(), stat.S_IFREG | mode, owner=owner)]


def test_hidden_folder_is_an_empty_mount_point_whether_it_exists_or_not(tmp_path):
    folder = project(tmp_path / "project")
    before = digest(folder, "node_modules")
    project(folder / "node_modules")
    assert digest(folder, "node_modules") == before != digest(folder)


def test_mount_points_get_their_kind_and_are_not_added_below_a_link(tmp_path):
    folder = project(tmp_path / "project", ["plain"])
    kinds = {"new/file": False, "plain": None, "unknown": None, "outside/x": True}
    points = {PurePosixPath(name): kind for name, kind in kinds.items()}
    content = unpacked(b"".join(scan(folder, points).portable().with_mount_points(points).chunks()), tmp_path)
    assert [(content / name).read_text() for name in ("new/file", "plain")] == ["", ""]
    assert not any((content / name).exists() for name in ("unknown", "outside/x"))


def test_sockets_and_pipes_are_listed_as_skipped(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    os.mkfifo("pipe")
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("socket")
    tree = scan(tmp_path)
    assert (len(tree.entries), list(map(str, tree.skipped))) == (1, ["pipe", "socket"])


def test_limits_are_refused_before_any_file_is_read(tmp_path, monkeypatch):
    with (tmp_path / "large").open("wb") as file:
        file.truncate(MAX_BYTES + 1)
    with pytest.raises(ResourceExhausted, match="more than 1GiB"):
        scan(tmp_path)
    monkeypatch.setattr(archive, "MAX_ENTRIES", 3)
    with pytest.raises(ResourceExhausted, match="more than 3 files"):
        scan(project(tmp_path / "project"))


@pytest.mark.parametrize("text", ["longer", "s"])
def test_file_that_changes_its_size_is_an_error(tmp_path, text):
    (tmp_path / "file").write_text("text")
    tree = scan(tmp_path)
    (tmp_path / "file").write_text(text)
    with pytest.raises(FailedPrecondition, match="changed while it was read"):
        measure(tree.chunks())


FOLDER = (ROOT, tarfile.DIRTYPE, "")


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"no archive" * 100,
        tar_of(),
        tar_of((ROOT, tarfile.SYMTYPE, "..")),
        tar_of(("other", tarfile.REGTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/../x", tarfile.REGTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/..", tarfile.DIRTYPE, "")),
        tar_of(FOLDER, (f"/{ROOT}/x", tarfile.REGTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/link", tarfile.SYMTYPE, ".."), (f"{ROOT}/link/x", tarfile.REGTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/link", tarfile.SYMTYPE, "../x"), (f"{ROOT}/link", tarfile.REGTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/hard", tarfile.LNKTYPE, "../archive")),
        tar_of(FOLDER, (f"{ROOT}/pipe", tarfile.FIFOTYPE, "")),
        tar_of(FOLDER, (f"{ROOT}/{'x' * 1024}", tarfile.REGTYPE, "")),
    ],
    ids=lambda _: "",
)
def test_invalid_archive_creates_nothing(tmp_path, data):
    with pytest.raises(TaskError, match="the archive is invalid"):
        unpacked(data, tmp_path)
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["archive", "node"]
