"""Nodes fetch, hold and delete blobs as the leader orders."""

import asyncio
import os
import random
import threading
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import repeat

import pytest
import uvloop

from core.errors import NotFound, ResourceExhausted, Unavailable
from core.model import ContainerSpec, TaskSpec
from tests.support.data.certificates import Issuer
from tests.support.waiting import eventually
from tests.unit.worker.images.image_nodes import ImageNodes, StoredImage, blob_of, image_nodes
from worker.images import fetcher, holder, peers, service
from worker.images.store import CHUNK
from worker.task_errors import TemporaryError

LOOP = uvloop.Loop
LAYER = random.randbytes(2 * CHUNK + 7)
WEB = StoredImage("web", b"manifest", b"", LAYER)
OTHER = StoredImage("other", b"other manifest")
SIZES = {blob.digest: blob.size for blob in WEB.blobs}


@pytest.fixture
async def nodes(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ImageNodes]:
    monkeypatch.setattr(fetcher, "ROUNDS", 1)
    async with image_nodes() as started:
        yield started


async def test_new_holder_fetches_only_missing_blobs_and_reports(nodes: ImageNodes) -> None:
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(WEB)
    source.store.path(WEB.blobs[0].digest).unlink()
    target.put(b"manifest")
    target.offer(WEB.order(3, 2, holds=True))
    await target.until(lambda status: status.is_complete)
    assert target.store.read(blob_of(LAYER).digest, len(LAYER)) == LAYER
    assert not target.reports[0].images[0].is_complete


async def test_damaged_blob_comes_from_another_holder_and_is_repaired(nodes: ImageNodes) -> None:
    damaged, intact, user = await nodes.add(2, relay=True), await nodes.add(3, relay=True), await nodes.add(4)
    await damaged.hold(WEB, 3)
    await intact.hold(WEB, 2)
    path = damaged.store.path(blob_of(LAYER).digest)
    path.write_bytes(LAYER[::-1])
    user.offer(WEB.order(4, 9, 2, 3))  # node 9 is off
    async with user.service.local(WEB.reference) as store:
        assert store.read(blob_of(LAYER).digest, len(LAYER)) == LAYER
    await eventually("the holder reports the damage", lambda: not all(r.images[0].is_complete for r in damaged.reports))
    await damaged.until(lambda status: status.is_complete)
    assert path.read_bytes() == LAYER


@pytest.mark.parametrize("size", [0, len(LAYER) // 2, len(LAYER) - 1])
async def test_cut_transfer_stores_no_blob(nodes: ImageNodes, monkeypatch, size) -> None:
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(WEB)
    monkeypatch.setattr(source.store, "chunks", lambda _: [LAYER[:size]])
    with pytest.raises(Unavailable):
        await target.service.fetch(replace(WEB.order(3, 2), blobs=(blob_of(LAYER),)))
    assert target.store.sizes() == {}


async def test_scrub_finds_a_damaged_blob_that_nobody_reads(nodes: ImageNodes, monkeypatch) -> None:
    monkeypatch.setattr(holder, "FIRST_SCRUB", 0.0)
    monkeypatch.setattr(holder, "SCRUB_INTERVAL", 0.05)
    node = await nodes.add(2)
    await node.hold(WEB)
    node.store.path(WEB.blobs[0].digest).write_bytes(b"MANIFEST")
    status = await node.until(lambda status: status.error)
    assert (status.is_complete, status.error.endswith("no other node holds the image")) == (False, True)


async def test_holder_refuses_what_the_ticket_does_not_cover(nodes: ImageNodes) -> None:
    source, user = await nodes.add(2, relay=True), await nodes.add(3)
    source.put(b"other manifest")
    await source.hold(WEB)
    stranger = await nodes.add(4, credentials=Issuer().credentials("node4"))
    for node, order, reason in (
        (user, WEB.order(5, 2), "node node3 has no ticket for the image"),
        (user, replace(WEB.order(3, 2), ticket=OTHER.order(3).ticket), "has no ticket"),
        (user, replace(WEB.order(3, 2), blobs=OTHER.blobs), "the blob does not belong to the image"),
        (user, OTHER.order(3, 2), "it does not hold the image"),
        (stranger, WEB.order(4, 2), "certificate is refused"),
    ):
        with pytest.raises(Unavailable, match=reason):
            await node.service.fetch(order)
        assert node.store.sizes() == {}


async def test_broken_transfer_does_not_fail_the_next_one_in_its_thread(nodes: ImageNodes, monkeypatch) -> None:
    """This needs OpenSSL 3.4 or later to fail, as in Debian 13."""
    monkeypatch.setattr(peers, "ThreadPoolExecutor", lambda *_: ThreadPoolExecutor(1))
    source, user = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(OTHER)
    with monkeypatch.context() as endless:
        endless.setattr(source.store, "chunks", lambda _: repeat(bytes(CHUNK)))
        with pytest.raises(Unavailable):
            await user.service.fetch(OTHER.order(3, 2))

    def pack_slowly(message, pack=peers.pack):
        time.sleep(0.1)  # only a read that has to wait gets the old error
        return pack(message)

    monkeypatch.setattr(peers, "pack", pack_slowly)
    await user.service.fetch(OTHER.order(3, 2))
    assert user.store.has(OTHER.blobs[0].digest)


async def test_node_waits_while_the_holder_is_busy(nodes: ImageNodes, monkeypatch) -> None:
    source, user = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(WEB)
    monkeypatch.setattr(peers, "MAX_TRANSFERS", 0)
    fetching = asyncio.create_task(user.service.fetch(WEB.order(3, 2)))
    assert not (await asyncio.wait([fetching], timeout=0.2))[0]
    monkeypatch.setattr(peers, "MAX_TRANSFERS", 1)
    await fetching
    assert user.store.sizes() == SIZES


async def test_full_disk_is_reported_and_leaves_no_file(nodes: ImageNodes, monkeypatch) -> None:
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(WEB)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1, 1, 1000, 0, 0, 0, 0, 0, 0, 0)))
    with pytest.raises(ResourceExhausted):
        await target.service.fetch(WEB.order(3, 2))
    assert os.listdir(target.folder) == []
    target.offer(WEB.order(3, 2, holds=True))
    assert "is full" in (await target.until(lambda status: status.error)).error


async def test_blobs_are_deleted_only_on_the_word_of_a_leader(nodes: ImageNodes) -> None:
    node = await nodes.add(2)
    await node.hold(WEB)
    node.put(b"upload", b"old upload")
    os.utime(node.store.path(blob_of(b"old upload").digest), (1, 1))
    node.is_connected = False
    for _ in range(2):  # the second report comes after the first clean-up
        node.offer()
        await eventually("the node reports", lambda: node.reports)
    assert len(node.store.sizes()) == len(WEB.blobs) + 2
    node.is_connected = True
    node.offer()
    await eventually("only the new upload is left", lambda: os.listdir(node.folder) == [blob_of(b"upload").digest[7:]])


async def test_blobs_from_before_the_first_orders_are_deleted_with_their_image(nodes: ImageNodes) -> None:
    node = await nodes.add(2)
    node.put(*WEB.contents.values())  # as `pyswarm restore` does
    node.offer(WEB.order(2, holds=True))
    await node.until(lambda status: status.is_complete)
    node.offer()
    await eventually("the blobs are deleted", lambda: not os.listdir(node.folder))


async def test_image_without_an_order_waits_only_while_no_manager_is_connected(nodes: ImageNodes, monkeypatch) -> None:
    monkeypatch.setattr(service, "ORDER_WAIT", 0.01)
    node = await nodes.add(2)
    with pytest.raises(NotFound, match="the cluster does not store it"):
        await node.service.local(WEB.reference).__aenter__()
    node.is_connected = False
    with pytest.raises(TemporaryError, match="waiting for a manager"):
        await node.service.pull(WEB.reference, "")


@pytest.mark.slow
async def test_holder_keeps_sending_to_a_node_that_reads_slowly(nodes: ImageNodes, monkeypatch) -> None:
    """The node needs longer than the silence limit for one chunk."""
    image = StoredImage("large", random.randbytes(6 * CHUNK))
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    await source.hold(image)
    read = peers._read_counted

    def read_slowly(stream, size: int, arrival) -> bytes:
        parts = []
        for _ in range(size // peers._PART):
            time.sleep(0.1 if arrival.received < CHUNK else 0)
            parts.append(read(stream, peers._PART, arrival))
        return b"".join(parts)

    monkeypatch.setattr(peers, "_read_counted", read_slowly)
    monkeypatch.setattr(peers, "SILENCE_LIMIT", 2.0)
    await target.service.fetch(image.order(3, 2))
    assert target.store.has(image.blobs[0].digest)


@pytest.mark.slow
async def test_node_tells_the_bytes_of_an_unfinished_blob_and_gives_up_a_silent_source(nodes, monkeypatch) -> None:
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    image, ended = StoredImage("large", LAYER), threading.Event()
    await source.hold(image)

    def stopping_chunks(digest: str) -> Iterator[bytes]:
        yield LAYER[:65536]
        ended.wait()

    monkeypatch.setattr(source.store, "chunks", stopping_chunks)
    monkeypatch.setattr(peers, "SILENCE_LIMIT", 2.0)
    spec = TaskSpec(container=ContainerSpec(image=image.reference))
    target.offer(image.order(3, 2))
    assert target.service.progress(spec) is None
    fetch = asyncio.create_task(target.service.fetch(image.order(3, 2)))
    try:
        await eventually("bytes arrive", lambda: (found := target.service.progress(spec)) and found.stored == 65536)
        assert target.service.progress(TaskSpec(container=ContainerSpec(image=WEB.reference))) is None
        with pytest.raises(Unavailable, match="cannot fetch blob"):
            await fetch
    finally:
        ended.set()


async def test_node_tells_the_bytes_of_a_pull_from_a_registry(nodes: ImageNodes, monkeypatch) -> None:
    node, spec = await nodes.add(2), TaskSpec(container=ContainerSpec(image="nginx:1"))
    seen = []

    async def pull(image: str, registry_auth: str, platform: str, on_bytes) -> str:
        on_bytes(5000)
        seen.append(node.service.progress(spec))
        return image

    monkeypatch.setattr(node.service._images, "pull", pull)
    await node.service.pull("nginx:1", "")
    assert [progress.stored for progress in seen] == [5000]
    assert node.service.progress(spec) is None


@pytest.mark.parametrize(("first_bytes", "is_parallel"), [(65536, False), (CHUNK, True)])
async def test_blobs_are_fetched_together_only_on_a_fast_line(nodes, monkeypatch, first_bytes, is_parallel) -> None:
    source, target = await nodes.add(2, relay=True), await nodes.add(3)
    layers = [random.randbytes(2 * CHUNK) for _ in range(3)]
    image, begun, goes_on = StoredImage("layers", *layers, b"small"), [], threading.Event()
    await source.hold(image)

    def pausing_chunks(digest: str) -> Iterator[bytes]:
        data = next(data for blob, data in image.contents.items() if blob.digest == digest)
        begun.append(digest)
        yield data[:first_bytes]
        goes_on.wait()
        yield data[first_bytes:]

    monkeypatch.setattr(source.store, "chunks", pausing_chunks)
    fetch = asyncio.create_task(target.service.fetch(image.order(3, 2)))
    try:
        expected = len(image.blobs) if is_parallel else len(image.blobs) - 2
        await eventually("the transfers begin", lambda: len(begun) >= expected)
        await asyncio.sleep(0.2)
        assert len(begun) == expected
    finally:
        goes_on.set()
    await fetch
