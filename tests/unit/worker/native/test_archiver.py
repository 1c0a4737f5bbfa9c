"""The process of `cp` imports nothing after it has entered a container's root."""

import io
import json
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

WITHOUT_ROOT = """
import os, sys
from worker.executor.native.archiver import main

os.chroot = lambda _: sys.addaudithook(report_import)

def report_import(event, arguments):
    if event == "import":
        print("imports", arguments[0], file=sys.stderr)

main("/", *sys.argv[1:])
"""
"""Stays in this machine's root, because only the user root can change it."""


def run_archiver(method: str, path: Path, given: bytes = b"") -> tuple[dict[str, object], bytes]:
    """Return the description and the archive that the process has printed."""
    done = subprocess.run([sys.executable, "-c", WITHOUT_ROOT, method, path], input=given, capture_output=True)
    assert done.stderr == b""
    description, _, archive = done.stdout.partition(b"\n")
    return json.loads(description), archive


def archive_of(file: Path, compression: str) -> bytes:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode=f"w:{compression}") as archive:
        archive.add(file, "größe")
    return content.getvalue()


@pytest.mark.parametrize("compression", ["", "gz", "bz2", "xz", "zst"])
def test_unpacking_imports_nothing(tmp_path: Path, compression: str) -> None:
    (tmp_path / "source").write_text("content")
    description, _ = run_archiver("PUT", tmp_path, archive_of(tmp_path / "source", compression))
    assert "error" not in description
    assert (tmp_path / "größe").read_text() == "content"


def test_packing_imports_nothing(tmp_path: Path) -> None:
    (tmp_path / "größe").write_text("content")
    (tmp_path / "link").symlink_to("größe")
    _, packed = run_archiver("GET", tmp_path)
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        assert f"{tmp_path.name}/größe" in archive.getnames()
    assert run_archiver("HEAD", tmp_path / "link")[0]["linkTarget"] == str(tmp_path / "größe")


def test_errors_import_nothing(tmp_path: Path) -> None:
    assert "error" in run_archiver("GET", tmp_path / "missing")[0]
    assert "error" in run_archiver("PUT", tmp_path, b"no archive" * 100)[0]
