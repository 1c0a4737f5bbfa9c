"""The engine gets an archive only after its end."""

from types import SimpleNamespace

import pytest

from core.errors import Unavailable
from worker.engine_calls import uploads


async def upload(is_cut=False):
    for part in (b"one", b"two", b"three"):
        yield part
    if is_cut:
        raise Unavailable("cut")


def set_room(monkeypatch, size):
    monkeypatch.setattr(uploads.shutil, "disk_usage", lambda _: SimpleNamespace(free=uploads._RESERVE + size))


async def test_nothing_of_a_cut_upload_is_passed_on(monkeypatch):
    set_room(monkeypatch, 100)
    with pytest.raises(Unavailable):
        await anext(uploads.when_complete(upload(is_cut=True)))


@pytest.mark.parametrize(
    ("room", "parts"), [(100, [b"onetwothree"]), (3, [b"onetwo", b"three"]), (-1, [b"one", b"two", b"three"])]
)
async def test_upload_is_held_only_while_the_disk_has_room(monkeypatch, room, parts):
    set_room(monkeypatch, room)
    assert [part async for part in uploads.when_complete(upload())] == parts


async def test_upload_needs_no_folder(monkeypatch, tmp_path):
    monkeypatch.setattr(uploads, "_FOLDER", tmp_path / "missing")
    assert [part async for part in uploads.when_complete(upload())] == [b"one", b"two", b"three"]
