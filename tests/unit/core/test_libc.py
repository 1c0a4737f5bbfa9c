"""Calls of the C library."""

import os
from pathlib import Path

import pytest

from core import libc
from core.linux.file_calls import punch_hole, reserve


def test_failure_raises_the_systems_error_with_the_path(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError) as raised:
        libc.call("rmdir", tmp_path / "missing", path=tmp_path / "missing")
    assert raised.value.filename == str(tmp_path / "missing")


def test_path_with_a_null_byte_is_not_cut_short(tmp_path: Path) -> None:
    (tmp_path / "kept").touch()
    with pytest.raises(OSError, match="null byte"):
        libc.call("unlink", f"{tmp_path}/kept\0.old")
    assert (tmp_path / "kept").exists()


def test_function_writes_into_a_bytearray(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("target")
    buffer = bytearray(8)
    assert (libc.call("readlink", tmp_path / "link", buffer, len(buffer)), buffer) == (6, b"target\0\0")


def test_hole_beyond_4_gib_is_at_its_offset(tmp_path: Path) -> None:
    with (tmp_path / "sparse").open("w+b") as file:
        offsets = (0, 1 << 32)
        for offset in offsets:
            os.pwrite(file.fileno(), b"data", offset)
        assert punch_hole(file.fileno(), 1 << 32, 4096)
        assert [os.pread(file.fileno(), 4, offset) for offset in offsets] == [b"data", bytes(4)]
    assert not reserve(-1, 4096)
