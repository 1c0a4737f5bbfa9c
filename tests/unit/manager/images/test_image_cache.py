"""The leader downloads a registry's image once, and gives it only to tasks whose credentials the registry accepts."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from core.clock import WallClock
from core.docker.image_cache import ACCESS, cache_name, origin_of
from core.docker.images import is_image_name, reference_of
from core.errors import InvalidArgument, Unavailable
from core.ids import new_id
from core.model import (
    ContainerSpec,
    Image,
    ImageHolder,
    NodeDescription,
    NodeState,
    NodeStatus,
    Platform,
    TaskSpec,
)
from manager.images import downloads
from manager.images.catalog import with_pinned_image
from manager.images.downloads import ImageDownloads
from manager.images.holders import next_holders, wanted_copies
from manager.images.node_orders import NodeImageOrders
from manager.images.usage import unused_images
from tests.support.data.pushes import build_of
from tests.support.memory.leading import Leader, leading, make_service, make_task
from tests.support.waiting import eventually

DIGEST = "sha256:" + "a" * 64
IMAGE, ORIGIN = f"host:5000/shop/web:1@{DIGEST}", f"host:5000/shop/web@{DIGEST}"
BUILD = build_of(b"layer")


class Registry:
    """Implements `Downloader`."""

    node_id = "n1"

    def __init__(self) -> None:
        self.accepted = {"password"}
        self.checks = self.downloads = 0

    async def check_access(self, origin: str, registry_auth: str) -> None:
        self.checks += 1
        if registry_auth not in self.accepted:
            raise Unavailable("unauthorized")

    async def download(self, origin: str, registry_auth: str) -> str:
        await self.check_access(origin, registry_auth)
        self.downloads += 1
        await asyncio.sleep(0)
        return BUILD.digest

    async def read(self, digest: str) -> bytes:
        return BUILD.blobs[digest]


class Scene:
    """The workers n1 and n2, and n3 with another architecture."""

    def __init__(self, leader: Leader) -> None:
        self.leader, self.store, self.registry = leader, leader.store, Registry()
        self.cache = ImageDownloads(self.store, leader.replicator, WallClock(), new_id, self.registry, lambda: None)
        for node_id, architecture in (("n1", "x86_64"), ("n2", "x86_64"), ("n3", "aarch64")):
            description = NodeDescription(node_id, Platform(architecture, "linux"))
            self.change(node_id, description=description)
        self.switch("on")

    def change(self, node_id: str, **fields: object) -> None:
        self.leader.apply(lambda tx: tx.change(tx.node(node_id), **fields))

    def switch(self, value: str) -> None:
        self.leader.apply(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, image_cache=value)))

    async def run(self, name: str, node_id: str, auth: str) -> None:
        spec, service = TaskSpec(container=ContainerSpec(image=IMAGE, registry_auth=auth)), make_service(name)
        task = make_task(name, node_id, service_id=name)
        await self.leader.put(replace(service, spec=replace(service.spec, task=spec)), replace(task, spec=spec))

    def offered(self, node_id: str) -> dict[str, str]:
        """Return the node's references by credentials, and check that it has an order for each."""
        orders = NodeImageOrders(node_id).next(self.store, None, self.cache.find)
        assert orders is not None
        found = {item.registry_auth: item.reference for item in orders.cached}
        assert {order.reference for order in orders.orders if not order.held_since} == set(found.values()) - {""}
        return found

    async def settled(self, node_id: str) -> dict[str, str]:
        await eventually("no download is awaited", lambda: "" not in self.offered(node_id).values())
        return self.offered(node_id)

    @property
    def image(self) -> Image:
        (image,) = self.store.all(Image)
        return image

    def holders_when_complete(self) -> set[str]:
        for node in list(self.store.nodes()):
            self.change(node.id, status=NodeStatus(NodeState.READY))
        image = replace(self.image, holders=(ImageHolder("n1", 1, is_complete=True),))
        return {holder.node_id for holder in next_holders(self.store, image, 2)}


@pytest.fixture
async def scene() -> AsyncIterator[Scene]:
    async with leading() as leader:
        await leader.add_node("n3")
        found = Scene(leader)
        yield found
        found.cache.close()


@pytest.mark.parametrize(
    ("image", "origin"),
    [(IMAGE, ORIGIN), (f"a{'-' * 70}b@{DIGEST}",) * 2, ("nginx:1", ""), (f"pyswarm.invalid/web@{DIGEST}", "")],
)
def test_only_pinned_images_of_registries_are_cached(image: str, origin: str) -> None:
    assert origin_of(image) == origin
    assert not origin or is_image_name(cache_name(origin))


async def test_each_set_of_credentials_is_checked_and_the_image_is_downloaded_once(scene: Scene) -> None:
    scene.registry.accepted.add("token")
    for auth in ("password", "token", "wrong", ""):
        await scene.run(f"with-{auth}", "n2", auth)
    assert scene.offered("n2") == dict.fromkeys(("password", "token", "wrong", ""), "")
    assert await scene.settled("n2") == dict.fromkeys(("password", "token"), reference_of(scene.image.spec))
    assert (scene.registry.checks, scene.registry.downloads) == (4, 1)
    assert "password" not in scene.image.spec.labels[ACCESS]


async def test_workers_hold_only_images_that_need_no_credentials(scene: Scene) -> None:
    await scene.run("private", "n2", "password")
    await scene.settled("n2")
    assert (scene.holders_when_complete(), wanted_copies(scene.store, scene.image)) == ({"n1"}, 1)
    scene.registry.accepted.add("")
    await scene.run("public", "n2", "")
    await scene.settled("n2")
    assert scene.holders_when_complete() == {"n1", "n2", "n3"}


async def test_node_of_another_architecture_uses_the_registry(scene: Scene) -> None:
    await scene.run("web", "n3", "password")
    assert await scene.settled("n3") == {}
    assert scene.image.spec.platforms == (Platform("amd64", "linux"),)


async def test_failed_download_is_retried_while_nodes_do_not_wait(scene: Scene, monkeypatch) -> None:
    monkeypatch.setattr(downloads, "RETRY_DELAY", 0.01)
    await scene.run("web", "n2", "later")
    assert await scene.settled("n2") == {}
    scene.registry.accepted.add("later")
    await eventually("the image is offered", lambda: scene.offered("n2"))
    assert scene.offered("n2") == {"later": reference_of(scene.image.spec)}


async def test_cached_image_is_kept_while_the_cache_is_on_and_cannot_be_named(scene: Scene) -> None:
    await scene.run("web", "n2", "password")
    await scene.settled("n2")
    much_later = 2 * WallClock().now()
    assert unused_images(scene.store, much_later) == []
    task = TaskSpec(container=ContainerSpec(image=reference_of(scene.image.spec)))
    with pytest.raises(InvalidArgument, match=f"belongs to the cache of images: use {ORIGIN}"):
        with_pinned_image(scene.store, replace(make_service().spec, task=task))
    scene.switch("")
    assert (scene.offered("n2"), unused_images(scene.store, much_later)) == ({}, [scene.image])
