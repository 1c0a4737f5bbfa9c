"""The archives of `cp`."""

import io
import os
import random
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.docker.tar_trees import CONTENT, pack, unpack

FILE, FOLDER, LINK, HARD_LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


@pytest.fixture
def inside(tmp_path: Path) -> Iterator[Path]:
    """Return the destination. The folder `outside` beside it must not change."""
    for name in ("inside", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "outside/kept").write_text("kept")
    yield tmp_path / "inside"
    assert [(path.name, path.read_text()) for path in (tmp_path / "outside").iterdir()] == [("kept", "kept")]
    assert (tmp_path / "outside/kept").stat().st_nlink == 1


def archive_of(*entries: tuple[str, bytes, str], mode: int = 0o755) -> bytes:
    """Each entry is a name, a type, and a content or target."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name, kind, text in entries:
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode = kind, mode
            entry.size, entry.linkname = (len(text), "") if kind == FILE else (0, text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


def unpack_into(folder: Path, data: bytes, root_name: str = "") -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        with tarfile.open(fileobj=io.BytesIO(data), mode="r|") as archive:
            unpack(archive, descriptor, root_name)
    finally:
        os.close(descriptor)


@pytest.mark.parametrize(("packed_name", "root_name", "copy"), [("a", "", "a"), ("a", "b", "b"), (CONTENT, "", "")])
def test_copy_keeps_content_modes_times_and_links(tmp_path: Path, inside: Path, packed_name, root_name, copy):
    long_name = os.fsdecode(b"\xff" + b"x" * 200)
    (source := tmp_path / "source/locked").mkdir(parents=True)
    (source / long_name).write_bytes(content := random.randbytes(100_001))
    (source / long_name).chmod(0o751)
    os.utime(source / long_name, (5, 5))
    (source / "link").symlink_to("../../outside")
    os.utime(source / "link", (6, 6), follow_symlinks=False)
    source.chmod(0o555)
    descriptor = os.open(tmp_path, os.O_RDONLY)
    unpack_into(inside, b"".join(pack(descriptor, "source", packed_name)), root_name)
    os.close(descriptor)
    file = inside / copy / "locked" / long_name
    assert (file.read_bytes(), file.stat().st_mode & 0o777, file.stat().st_mtime) == (content, 0o751, 5)
    assert (os.readlink(file.with_name("link")), file.parent.stat().st_mode & 0o777) == ("../../outside", 0o555)
    assert file.with_name("link").lstat().st_mtime == 6


@pytest.mark.parametrize(
    "entries",
    [
        [("../outside/new", FILE, "new")],
        [("link", LINK, "../outside"), ("link/new", FILE, "new")],
        [("link", LINK, "../outside"), ("link", FOLDER, "")],
        [("hard", HARD_LINK, "../outside/kept")],
        [("link", LINK, "../outside"), ("hard", HARD_LINK, "link/kept")],
    ],
)
def test_entry_that_leads_outside_is_refused(inside: Path, entries):
    with pytest.raises(OSError, match=r"leads out of|in place of folder"):
        unpack_into(inside, archive_of(*entries))


def test_file_replaces_a_link_and_not_its_target(inside: Path):
    (inside / "file").symlink_to("../outside/kept")
    unpack_into(inside, archive_of(("/file", FILE, "new"), ("hard", HARD_LINK, "file")))
    assert [(path.is_symlink(), path.read_text()) for path in inside.iterdir()] == [(False, "new")] * 2


def test_archive_with_a_root_name_writes_nothing_beside_it(inside: Path):
    unpack_into(inside, archive_of(("asked", FOLDER, ""), ("other/file", FILE, "new")), root_name="asked")
    assert os.listdir(inside) == ["asked"]


def test_incomplete_file_keeps_the_old_one(inside: Path):
    (inside / "file").write_text("old")
    with pytest.raises(tarfile.ReadError):
        unpack_into(inside, archive_of(("file", FILE, "x" * 2000))[:1500])
    assert [(path.name, path.read_text()) for path in inside.iterdir()] == [("file", "old")]


def test_files_lose_setuid_and_devices_are_reported(inside: Path):
    with pytest.raises(OSError, match="all was copied but 1 device"):
        unpack_into(inside, archive_of(("disk", tarfile.BLKTYPE, ""), ("file", FILE, ""), mode=0o6755))
    assert [(path.name, path.stat().st_mode & 0o7777) for path in inside.iterdir()] == [("file", 0o755)]
