"""The blob store keeps only complete and verified blobs."""

import asyncio
import hashlib
import os
import random
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import uvloop

from core.errors import InvalidArgument, NotFound, ResourceExhausted
from worker.images import store as module
from worker.images.store import CHUNK, BlobStore

LOOP = uvloop.Loop
DATA = random.Random(0).randbytes(2 * CHUNK + 5)
DIGEST = "sha256:" + hashlib.sha256(DATA).hexdigest()


async def parts(data: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(data), 100_000):
        yield data[start : start + 100_000]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "blobs"


async def test_written_blob_is_private_and_can_be_read(folder: Path) -> None:
    store = BlobStore(folder)
    assert (store.has(DIGEST), store.touch(DIGEST), store.sizes()) == (False, False, {})
    await store.write(DIGEST, parts(DATA), len(DATA))
    assert (store.size(DIGEST), store.sizes(), store.read(DIGEST, len(DATA))) == (len(DATA), {DIGEST: len(DATA)}, DATA)
    assert [path.stat().st_mode & 0o777 for path in (folder, store.path(DIGEST))] == [0o700, 0o600]
    with pytest.raises(ResourceExhausted):
        store.read(DIGEST, 100)


@pytest.mark.parametrize(
    ("data", "error"),
    [(DATA[:-1], InvalidArgument), (b"", InvalidArgument), (DATA + b"x", ResourceExhausted)],
    ids=["short", "empty", "long"],
)
async def test_wrong_data_leaves_no_file(folder: Path, data: bytes, error: type[Exception]) -> None:
    with pytest.raises(error):
        await BlobStore(folder).write(DIGEST, parts(data), len(DATA))
    assert os.listdir(folder) == []


async def test_cancelled_write_leaves_no_file(folder: Path) -> None:
    started = asyncio.Event()

    async def endless() -> AsyncIterator[bytes]:
        while True:
            yield DATA
            started.set()

    writing = asyncio.create_task(BlobStore(folder).write(DIGEST, endless(), 1 << 40))
    await started.wait()
    writing.cancel()
    await asyncio.wait([writing])
    assert os.listdir(folder) == []


async def test_write_leaves_a_reserve_on_the_disk(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nearly_full = os.statvfs_result((1, 1, 1 << 40, 0, module.RESERVE + CHUNK // 2, 0, 0, 0, 0, 0))
    monkeypatch.setattr(os, "statvfs", lambda _: nearly_full)
    with pytest.raises(ResourceExhausted, match="is full: free some space"):
        await BlobStore(folder).write(DIGEST, parts(DATA), len(DATA))
    assert os.listdir(folder) == []


def test_partial_files_of_a_crash_are_removed_at_the_start(folder: Path) -> None:
    with BlobStore(folder).writer(DIGEST, len(DATA)) as writer:
        writer.write(DATA[:10])
        assert (BlobStore(folder).sizes(), os.listdir(folder)) == ({}, [])


async def test_damaged_blob_is_removed_and_reported(folder: Path) -> None:
    damage = []
    store = BlobStore(folder, lambda: damage.append(True))
    await store.write(DIGEST, parts(DATA), len(DATA))
    assert store.verify(DIGEST)
    store.path(DIGEST).write_bytes(DATA[::-1])
    with pytest.raises(NotFound, match="damaged"):
        store.read(DIGEST, len(DATA))
    assert (store.has(DIGEST), store.verify(DIGEST), damage) == (False, False, [True])


async def test_touched_blob_is_not_removed_as_old(folder: Path) -> None:
    store = BlobStore(folder)
    await store.write(DIGEST, parts(DATA), len(DATA))
    store.expire(DIGEST)
    store.touch(DIGEST)
    assert not store.discard([DIGEST], time.time() - 100)
    store.expire(DIGEST)
    assert store.discard([DIGEST], time.time() - 100)
    assert not store.has(DIGEST)
    store.empty_trash()
    assert os.listdir(folder) == []


@pytest.mark.parametrize("digest", ["", "sha256:../../etc/passwd", DIGEST + "\n", DIGEST.upper(), DIGEST[7:]])
def test_malformed_digest_is_refused(folder: Path, digest: str) -> None:
    with pytest.raises(InvalidArgument, match="is not a digest"):
        BlobStore(folder).has(digest)
