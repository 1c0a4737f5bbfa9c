"""Adds the files of an archive to a volume."""

import io
import os
import tarfile
from pathlib import Path

import pytest

from worker.volumes.image_trees import Destination, add_files, differing, fingerprints


def archive_of(files: dict[str, str], **links: tuple[bytes, str]) -> io.BytesIO:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        for name in (*files, *links):
            entry = tarfile.TarInfo(f"./{name}")
            entry.uid = os.getuid()
            entry.gid = os.getgid()
            entry.type, entry.linkname = links.get(name, (tarfile.REGTYPE, ""))
            entry.size = len(files.get(name, ""))
            archive.addfile(entry, io.BytesIO(files.get(name, "").encode()))
    return file


def test_new_names_are_written_before_a_page_is_replaced_atomically(tmp_path: Path, monkeypatch):
    (tmp_path / "index.html").write_text("v1")
    (tmp_path / "same.css").write_text("style")
    renamed = []
    rename = os.rename

    def record(old: str, new: str, **folders: int) -> None:
        renamed.append(new)
        rename(old, new, **folders)

    monkeypatch.setattr(os, "rename", record)
    with (tmp_path / "index.html").open() as reader:
        add_files(archive_of({"index.html": "v2", "same.css": "style", "z/app.js": "script"}), Destination(tmp_path))
        assert reader.read() == "v1"
    assert renamed == ["app.js", "index.html"]
    assert (tmp_path / "index.html").read_text() == "v2"


def test_links_of_the_image_are_added_and_then_match(tmp_path: Path):
    (tmp_path / "part").mkdir()
    destination = Destination(tmp_path, "part")
    file = archive_of({"page": "text"}, hard=(tarfile.LNKTYPE, "./page"), soft=(tarfile.SYMTYPE, "page"))
    assert differing(destination, fingerprints(file)) == ["hard", "page", "soft"]
    add_files(file, destination)
    assert differing(destination, fingerprints(file)) == []
    assert [(tmp_path / "part" / name).read_text() for name in ("hard", "soft")] == ["text", "text"]


def test_links_in_the_volume_are_not_followed(tmp_path: Path):
    volume = tmp_path / "volume"
    outside = tmp_path / "outside"
    volume.mkdir()
    outside.mkdir()
    (outside / "page").write_text("mine")
    (volume / "page").symlink_to(outside / "page")
    (volume / "folder").symlink_to(outside)
    add_files(archive_of({"page": "new"}), Destination(volume))
    with pytest.raises(NotADirectoryError):
        add_files(archive_of({"folder/page": "new"}), Destination(volume))
    assert (outside / "page").read_text() == "mine"
    assert (volume / "page").read_text() == "new"
