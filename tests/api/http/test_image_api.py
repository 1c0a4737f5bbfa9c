"""The calls for the cluster's images on the socket. The other nodes' copies are complete at once."""

import asyncio
import gzip
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import count, repeat
from typing import Any

import aiohttp
import pytest

from core.docker import oci
from core.docker.images import KEPT_BUILDS, MAX_BLOB, MIN_AGE, engine_name, reference_of
from core.model import Image, NodeState, NodeStatus, Role
from manager.images import push_watch
from manager.images.holders import copying
from proto.streams_pb2 import ImageProgress
from pyswarm.daemon.api import image_progress, image_push
from tests.support.data.pushes import BLOBS, IMAGES, build_from, build_of, index_of, missing_blobs, push, try_push
from tests.support.memory import memory_cluster
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.memory.stored_images import report_copies
from tests.support.waiting import eventually

BASE = b"base" * 1000
V1, V2 = build_of(BASE, b"one"), build_of(BASE, b"two")
DATA = b"data" * 1_000_000
DIGEST = oci.digest_of(DATA)

pytestmark = pytest.mark.usefixtures("cluster")


async def call(session: aiohttp.ClientSession, method: str, url: str, **more: Any) -> tuple[int, Any]:
    async with session.request(method, url, **more) as response:
        return response.status, json.loads(await response.read() or "null")


async def create_service(session: aiohttp.ClientSession, image: str, path: str = "services/create") -> tuple[int, Any]:
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": image}}}
    return await call(session, "POST", f"http://node/{path}", json=spec)


async def set_state(cluster: MemoryCluster, node_id: str, state: NodeState) -> None:
    await cluster.write(lambda tx: tx.update(replace(cluster.nodes[node_id], status=NodeStatus(state))))


async def test_pushed_image_has_three_copies_on_managers(session, cluster):
    for name, role in (("w1", Role.WORKER), ("m2", Role.MANAGER), ("m3", Role.MANAGER)):
        await cluster.add_node(name, role)
    image = await push(session, "shop/web", V1, Tag="latest", Labels={"a": "b"})
    assert (image["Reference"], image["Tags"], image["Labels"]) == (V1.reference("shop/web"), ["latest"], {"a": "b"})
    assert image["Size"] == sum(map(len, V1.blobs.values()))
    assert image["Platforms"] == [{"Architecture": "amd64", "OS": "linux"}]
    assert (image["Copies"], image["WantedCopies"], image["Problem"]) == (3, 3, "")
    assert {holder["Hostname"] for holder in image["Holders"]} == {"vm", "m2", "m3"}
    assert await call(session, "GET", IMAGES) == (200, [image])
    for ref in (
        image["ID"],
        engine_name(image["Reference"]),
        "shop/web",
        "pyswarm.invalid/shop/web:latest",
        image["Reference"],
        image["Reference"][:-50],
    ):
        assert await call(session, "GET", f"{IMAGES}/{ref}") == (200, image)


async def test_tag_moves_to_the_new_build_and_a_repeated_push_replaces_the_labels(session, cluster):
    first = await push(session, "web", V1, Tag="latest", Labels={"a": "1"})
    cluster.clock.advance(1)
    await push(session, "web", V2, Tag="latest")
    cluster.clock.advance(1)
    again = await push(session, "web", V1, Tag="old", Labels={"b": "2"})
    assert (again["ID"], again["Labels"]) == (first["ID"], {"b": "2"})
    _, listed = await call(session, "GET", IMAGES)
    assert [(image["Digest"], image["Tags"]) for image in listed] == [(V1.digest, ["old"]), (V2.digest, ["latest"])]


async def test_blob_of_another_holder_is_not_missing_and_is_fetched(session, cluster, node):
    other = await cluster.add_node("w1")
    await push(session, "web", V1)
    base = oci.digest_of(BASE)
    await node.local_images.of_node(other.id).write(base, pieces(BASE), len(BASE))
    node.local_images.store.path(base).unlink()
    assert set(await missing_blobs(session, V2)) == V2.blobs.keys() - {base}
    await push(session, "web", V2)
    assert node.local_images.store.has(base)


async def test_blob_is_missing_if_its_holders_are_down(session, cluster, node):
    other = await cluster.add_node("w1")
    await push(session, "web", V1)
    (image,) = cluster.store.all(Image)
    cluster.agents.image_errors[node.local.node_id] = "damaged"
    await cluster.write(lambda tx: tx.update(replace(image, holders=image.holders[1:])))
    await set_state(cluster, other.id, NodeState.DOWN)
    node.local_images.store.path(oci.digest_of(BASE)).unlink()
    assert await missing_blobs(session, V1) == [oci.digest_of(BASE)]
    cluster.agents.image_errors.clear()
    assert (await push(session, "web", V1))["Copies"] == 1


async def pieces(*parts: bytes) -> AsyncIterator[bytes]:
    for part in parts:
        yield part


@pytest.mark.parametrize("body", [gzip.compress(DATA), gzip.compress(DATA[:10]) + gzip.compress(DATA[10:])], ids=len)
async def test_compressed_upload_is_stored_without_compression(session, node, body):
    headers = {"Content-Encoding": "gzip"}
    assert (await call(session, "PUT", f"{BLOBS}/{DIGEST}", data=pieces(body[:7], body[7:]), headers=headers))[0] == 201
    assert node.local_images.store.path(DIGEST).read_bytes() == DATA


@pytest.mark.parametrize(
    ("path", "body", "encoding", "status", "words"),
    [
        (DIGEST, b"other", "identity", 400, "is damaged"),
        (DIGEST, gzip.compress(DATA)[:-100], "gzip", 400, "is damaged"),
        (DIGEST, b"no gzip", "gzip", 400, "not valid gzip"),
        (DIGEST, b"", "br", 400, "use gzip"),
        (f"{DIGEST}?size={MAX_BLOB + 1}", b"", "identity", 413, "the limit is 10"),
        (f"{DIGEST}?size=-1", b"", "identity", 400, "number of bytes"),
        ("sha256:..%2F..%2Fx", b"", "identity", 400, "is not a digest"),
    ],
    ids=range(7),
)
async def test_bad_upload_is_refused_and_leaves_nothing(session, tmp_path, path, body, encoding, status, words):
    found, error = await call(session, "PUT", f"{BLOBS}/{path}", data=body, headers={"Content-Encoding": encoding})
    assert (found, words in error["message"]) == (status, True), error
    assert list((tmp_path / "blobs").glob("*")) == []


async def test_interrupted_upload_leaves_nothing(session, socket_path, tmp_path):
    _, writer = await asyncio.open_unix_connection(socket_path)
    writer.write(f"PUT /pyswarm/blobs/{DIGEST} HTTP/1.1\r\nHost: a\r\nContent-Length: 999999\r\n\r\n".encode() + BASE)
    await eventually("the upload begins", lambda: any((tmp_path / "blobs").glob("*")))
    writer.close()
    await eventually("the partial blob is removed", lambda: not any((tmp_path / "blobs").glob("*")))


async def test_image_with_a_missing_blob_is_refused(session, cluster, node):
    await push(session, "web", V1)
    for digest, data in list(V2.blobs.items())[:2]:
        await call(session, "PUT", f"{BLOBS}/{digest}", data=data)
    status, error = await call(session, "POST", IMAGES, json={"Name": "web", "Manifest": V2.digest})
    assert (status, oci.digest_of(b"two") in error["message"]) == (409, True)
    assert len(cluster.store.all(Image)) == 1
    assert await missing_blobs(session, V2) == [oci.digest_of(b"two")]


async def test_wrong_size_in_the_manifest_is_refused(session):
    manifest = oci.manifest_of(b"{}", [oci.descriptor(oci.LAYER, oci.digest_of(BASE), 1)])
    status, error = await try_push(session, "web", build_from(manifest, (b"{}", BASE)))
    assert (status, "has 4000 bytes, but the manifest says 1" in error["message"]) == (400, True)


@pytest.mark.parametrize(
    "fields",
    [
        {"Name": "Web"},
        {"Name": "../x"},
        {"Name": ""},
        {"Name": "a" * 201},
        {"Tag": "-"},
        {"Manifest": "x"},
        {"Tags": 1},
    ],
    ids=str,
)
async def test_bad_push_is_refused(session, cluster, fields):
    assert (await try_push(session, "web", V1, **fields))[0] == 400
    assert cluster.store.all(Image) == []


async def test_push_without_a_second_copy_fails_and_moves_no_tag(session, cluster, monkeypatch):
    monkeypatch.setattr(push_watch, "STUCK", 0)
    other = await cluster.add_node("w1")
    await push(session, "web", V1, Tag="latest")
    cluster.agents.image_errors[other.id] = "the disk is full"
    status, error = await try_push(session, "web", V2, Tag="latest")
    assert status == 503
    assert "has 1 of the 2 copies that a push needs: w1 cannot store it (the disk is full)" in error["message"]
    assert (await call(session, "GET", f"{IMAGES}/web"))[1]["Digest"] == V1.digest
    assert await missing_blobs(session, V2) == []
    await cluster.add_node("w2")
    assert (await push(session, "web", V2, Tag="latest"))["Tags"] == ["latest"]


@pytest.mark.parametrize("arrives", [True, False])
async def test_push_waits_only_while_bytes_arrive(session, cluster, pyswarm, monkeypatch, arrives: bool):
    stored = count() if arrives else repeat(0)
    asked = []

    async def ask_node(streams, node_id: str, image: Image) -> ImageProgress:
        asked.append(node_id)
        if arrives and len(asked) == 40:  # later than the limit
            await cluster.write(lambda tx: report_copies(tx, image.id, node_id))
        return ImageProgress(stored=next(stored))

    def copying_here(view, image: Image) -> list:
        return [holder for holder in copying(view, image) if holder.node_id != other.id]

    other = await cluster.add_node("w1")
    monkeypatch.setattr(memory_cluster, "copying", copying_here)
    monkeypatch.setattr(image_progress, "ask_node", ask_node)
    monkeypatch.setattr(image_push, "_ASK_PERIOD", 0)
    monkeypatch.setattr(push_watch, "SILENCE", 0.5)
    status, response = await try_push(session, "web", V1)
    assert status == (200 if arrives else 503)
    assert ("no other node receives it" in response.get("message", "")) != arrives
    assert ("unfinished" in (await pyswarm("image", "ls")).stdout) != arrives


async def test_failed_push_says_what_it_has_deleted(session, cluster, pyswarm, monkeypatch):
    monkeypatch.setattr(push_watch, "STUCK", 0)
    other = await cluster.add_node("w1")
    await pyswarm("team", "create", "shop", "--max-images", "15K")
    await push(session, "shop/web", build_of(b"1" * 10_000))
    cluster.clock.advance(2 * MIN_AGE)
    cluster.agents.image_errors[other.id] = "the disk is full"
    _, error = await try_push(session, "shop/web", build_of(b"2" * 10_000))
    assert "push again. Also, to stay within the quota of team shop, the push of shop/web has" in error["message"]


async def test_distribution_shows_the_digest_and_platforms_of_a_tag(session):
    both = index_of(V1, build_of(BASE, architecture="arm64"))
    await push(session, "shop/web", both, Tag="1")
    _, found = await call(session, "GET", "http://node/v1.41/distribution/pyswarm.invalid/shop/web:1/json")
    assert found["Descriptor"] == oci.descriptor(oci.INDEX, both.digest, len(both.blobs[both.digest]))
    assert sorted(platform["architecture"] for platform in found["Platforms"]) == ["amd64", "arm64"]
    assert (await call(session, "GET", "http://node/distribution/pyswarm.invalid/shop/web/json"))[0] == 404


async def test_service_gets_the_digest_of_a_tag(session, cluster):
    await push(session, "web", V1, Tag="latest")
    assert (await create_service(session, "pyswarm.invalid/web"))[0] == 201
    assert [task.spec.container.image for task in cluster.tasks.values()] == [V1.reference("web")]


@pytest.mark.parametrize("image", ["pyswarm.invalid/web:2", V2.reference("web"), V1.reference("other")])
async def test_service_with_an_unknown_image_is_refused_but_can_be_planned(session, cluster, image):
    await push(session, "web", V1, Tag="latest")
    status, error = await create_service(session, image)
    assert (status, "not found in the cluster" in error["message"], cluster.services) == (400, True, {})
    assert (await create_service(session, image, "pyswarm/services/dry-run"))[0] == 200


async def test_image_for_another_architecture_leaves_its_task_pending(session, pyswarm):
    image = await push(session, "web", build_of(BASE, architecture="arm64"))
    await create_service(session, image["Reference"])
    shown = (await pyswarm.run("service", "explain", "web")).stdout
    assert "unsupported platform on 1 node" in shown
    assert "runs linux/amd64, the image is for linux/arm64" in shown


async def test_explain_names_missing_copies(session, cluster, pyswarm):
    other = await cluster.add_node("w1")
    await create_service(session, (await push(session, "web", V1))["Reference"])
    await set_state(cluster, other.id, NodeState.DOWN)
    assert "has 1 of 2 copies: w1 is down" in (await pyswarm.run("service", "explain", "web")).stdout
    (line,) = (line for line in (await pyswarm.run("explain")).lines if "has 1 of 2 copies" in line)
    assert line.count("image ") == 1


async def test_status_names_one_of_the_images_that_lack_copies(session, cluster, pyswarm):
    other = await cluster.add_node("w1")
    for name in ("web", "api", "worker"):
        await push(session, name, V1)
    await set_state(cluster, other.id, NodeState.DOWN)
    shown = (await pyswarm.run("status")).stdout
    assert shown.count("has 1 of 2 copies: w1 is down") == 1
    assert "copies of 2 more images are missing too" in shown
    assert (await pyswarm.run("explain")).stdout.count("has 1 of 2 copies") == 3


async def test_image_in_use_is_not_removed(session, cluster):
    await create_service(session, (await push(session, "a/web", V1, Tag="1"))["Reference"])
    status, error = await call(session, "DELETE", f"{IMAGES}/a/web:1")
    assert (status, "is used by service web" in error["message"]) == (400, True)
    await call(session, "DELETE", "http://node/services/web")
    assert (await call(session, "DELETE", f"{IMAGES}/a/web:1"))[0] == 204
    assert cluster.store.all(Image) == []


async def test_prune_takes_an_age_and_a_number_of_builds(session, cluster):
    await push(session, "web", V1)
    cluster.clock.advance(MIN_AGE // 2)
    await push(session, "web", V2)
    nothing = {"ImagesDeleted": [], "SpaceReclaimed": 0}
    for body in ({}, {"Keep": 0}, {"MinAge": 0}):
        assert await call(session, "POST", f"{IMAGES}/prune", json=body) == (200, nothing)
    own = sum(len(data) for digest, data in V1.blobs.items() if digest not in V2.blobs)
    for is_dry_run, left in ((True, [V1, V2]), (False, [V2])):
        _, pruned = await call(session, "POST", f"{IMAGES}/prune", json={"MinAge": 0, "Keep": 1, "DryRun": is_dry_run})
        assert pruned == {"ImagesDeleted": [V1.reference("web")], "SpaceReclaimed": own}
        assert [reference_of(image.spec) for image in cluster.store.all(Image)] == [b.reference("web") for b in left]


async def test_prune_removes_a_pushed_tag_only_if_it_gets_a_number_to_keep(session, cluster):
    builds = [build_of(BASE, bytes([number])) for number in range(KEPT_BUILDS + 1)]
    for number, build in enumerate(builds):
        await push(session, "web", build, Tag=f"v{number}")
        cluster.clock.advance(1)
    for is_dry_run in (True, False):
        for body, deleted in (({}, []), ({"Keep": KEPT_BUILDS}, [builds[0].reference("web")])):
            _, pruned = await call(session, "POST", f"{IMAGES}/prune", json={"MinAge": 0, "DryRun": is_dry_run, **body})
            assert pruned["ImagesDeleted"] == deleted


async def test_events_show_a_push(session, cluster, after_all_events):
    await push(session, "web", V1, Tag="latest")
    query = {"since": "0", "until": str(after_all_events), "filters": '{"type": ["image"], "scope": ["swarm"]}'}
    async with session.get("http://node/events", params=query) as response:
        events = [json.loads(line) async for line in response.content]
    assert [(event["Action"], event["Actor"]["Attributes"]) for event in events] == [
        ("create", {"name": "web"}),
        ("update", {"name": "web", "copies.old": "0", "copies.new": "1"}),
        ("update", {"name": "web", "tags.new": "latest"}),
    ]
