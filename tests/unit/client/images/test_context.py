"""A build's folder: its digest, and its way to a node."""

import json
import os
import random
import shutil
import stat
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from pyswarm.client.images.context import Context
from pyswarm.client.images.dockerignore import Ignored
from pyswarm.common.builds.listing import MAX_SIZE, parse_listing, write_folder

FILE, FOLDER, LINK = stat.S_IFREG | 0o644, stat.S_IFDIR | 0o755, stat.S_IFLNK


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    root = tmp_path / "project"
    for name in ("src/empty", "logs/old"):
        (root / name).mkdir(parents=True)
    for name, size in (("src/a", 10), ("src/b \udcff\n", 0), ("large", 2_500_000), ("logs/a", 1), ("logs/keep", 1)):
        (root / name).write_bytes(random.randbytes(size))
    (root / "src/a").chmod(0o750)
    (root / "link").symlink_to("/etc")
    os.mkfifo(root / "pipe")
    return root


def read(folder: Path) -> Context:
    return Context(folder, Ignored("logs\n!logs/keep"))


def test_node_gets_the_same_folder_without_ignored_files(folder, tmp_path):
    context, copy = read(folder), tmp_path / "copy"
    listing, data = (
        [piece for digest in part for piece in context.read(digest)] for part in context.description().values()
    )
    write_folder(copy, parse_listing(b"".join(listing)), data)
    assert read(copy).description() == context.description()
    assert sorted(os.listdir(copy)) == ["large", "link", "logs", "src"]
    assert os.listdir(copy / "logs") == ["keep"]


@pytest.mark.parametrize(
    "change",
    [
        lambda root: (root / "src/a").write_bytes(b"0123456789"),
        lambda root: (root / "src/a").chmod(0o755),
        lambda root: (root / "src/a").rename(root / "src/aa"),
        lambda root: (root / "src/empty").rmdir(),
        lambda root: ((root / "link").unlink(), (root / "link").symlink_to("/usr")),
    ],
)
def test_each_change_gives_another_digest(folder, change):
    os.utime(folder / "src/a", (1, 1))
    before = read(folder)
    change(folder)
    assert before.has_changed()
    assert read(folder).digest != before.digest


def test_times_and_ignored_files_do_not_change_the_digest(folder):
    before = read(folder)
    shutil.rmtree(folder / "logs/old")
    assert not before.has_changed()
    os.utime(folder / "src/a", (1, 1))
    assert read(folder).digest == before.digest


def test_change_of_one_small_file_changes_few_pieces(tmp_path):
    for number in range(400):
        (tmp_path / f"file{number}").write_bytes(random.randbytes(20_000))
    before = read(tmp_path).sizes()
    (tmp_path / "file1").write_bytes(b"shorter")
    new = [size for digest, size in read(tmp_path).sizes().items() if digest not in before]
    assert len(before) < 60
    assert sum(new) < 1_000_000


def test_file_that_changes_before_it_is_sent_is_noticed(folder):
    context = read(folder)
    (folder / "large").write_bytes(bytes(2_500_000))
    with pytest.raises(FailedPrecondition, match="changed while it was sent"):
        next(context.read(context.description()["Data"][0]))


def test_folder_above_the_limit_is_refused_before_it_is_read(folder):
    os.truncate(folder / "large", MAX_SIZE)
    with pytest.raises(FailedPrecondition, match=r"more than 2 GiB .* \.dockerignore"):
        read(folder)


def listing(*entries) -> bytes:
    return "\n".join(json.dumps([path, mode, 0, "/tmp", 0]) for path, mode in entries).encode()


@pytest.mark.parametrize(
    "text",
    [
        listing(("../a", FILE)),
        listing(("/a", FILE)),
        listing(("a", FOLDER), ("a/..", FOLDER)),
        listing(("a", LINK), ("a/b", FILE)),
        listing(("a", LINK), ("a", FOLDER)),
        listing((1, FILE)),
        b'["a",33188,-1,"",0]',
        b"[1]",
        b"\xff",
    ],
)
def test_listing_that_is_malformed_or_leads_out_of_the_folder_is_refused(text):
    with pytest.raises(InvalidArgument):
        parse_listing(text)


@pytest.mark.parametrize("data", [b"1", b"123"])
def test_data_must_match_the_listing(tmp_path, data):
    with pytest.raises(InvalidArgument, match="than its listing states"):
        write_folder(tmp_path / "copy", parse_listing(b'["a",33188,2,"",0]'), [data])
