"""The native executor's store, with podman and a real registry."""

import asyncio
import io
import os
from collections.abc import Iterator
from contextlib import closing

import pytest

from core.docker.image_archive import read_archive
from core.docker.images import DENIED, MISSING, lookup_error_code
from tests.e2e.native.registry_files import (
    ARCHITECTURE,
    OTHER_ARCHITECTURE,
    RegistryFiles,
    layer,
    loopback_registry,
)
from tests.support.servers.registry import credentials
from tests.support.waiting import eventually
from worker.executor.containers import NoImage
from worker.executor.native.images import podman
from worker.executor.native.images.registries import look_up
from worker.executor.native.images.store import NativeImages
from worker.task_errors import TaskError

pytestmark = [pytest.mark.root, pytest.mark.programs("podman", "skopeo", "docker-registry", "zstd")]

AUTH = credentials()
MEGABYTE = 1_000_000
BASE = layer(("base", b"1"))


@pytest.fixture(scope="module")
def registry(tmp_path_factory) -> Iterator[RegistryFiles]:
    with loopback_registry(tmp_path_factory.mktemp("registry")) as found:
        yield found


@pytest.fixture
def images(tmp_path) -> NativeImages:
    return NativeImages(tmp_path / "état folder" / "images")


async def test_pulled_image_has_its_layers_and_its_whole_configuration(images, registry, tmp_path, monkeypatch) -> None:
    config = {"Healthcheck": {"Test": ["CMD", "true"]}, "Shell": ["sh"]}
    digest = registry.add("app:1", BASE, layer(("top", b"2")), compression="zstd", **config)["digest"]
    name = f"{registry.address}/app:1@{digest}"
    with pytest.raises(NoImage):
        await images.acquire("task", name)
    await images.pull(name, AUTH)
    async with images.save(name) as chunks:
        archive = b"".join([chunk async for chunk in chunks])
    (saved,) = await asyncio.to_thread(read_archive, io.BytesIO(archive), tmp_path)

    monkeypatch.setattr(images._podman, "run", None)  # a start runs no podman
    image = await images.acquire("task", name)
    assert [[path.name for path in folder.iterdir()] for folder in image.layers] == [["top"], ["base"]]
    assert image.config == config
    assert image.id in saved.blobs
    with pytest.raises(NoImage):
        await images.acquire("other", name, f"linux/{OTHER_ARCHITECTURE}")


async def test_look_up_finds_digests_and_platforms_without_a_pull(registry) -> None:
    own, other = registry.add("both:own", BASE), registry.add("both:other", BASE, architecture=OTHER_ARCHITECTURE)
    digest = registry.add_index("both:1", own, other)
    index, single = await asyncio.gather(*(look_up(f"{registry.address}/both:{tag}", AUTH) for tag in ("1", "own")))
    assert index.manifest["digest"] == digest
    assert {item["architecture"] for item in index.platforms} == {ARCHITECTURE, OTHER_ARCHITECTURE}
    assert single.manifest | {"platform": single.platforms[0]} == own


async def test_deployments_can_tell_a_missing_image_from_refused_credentials(images, registry) -> None:
    registry.add("private:1", BASE)
    for tag, auth, meaning in ((2, AUTH, MISSING), (1, credentials("hunter2"), DENIED)):
        with pytest.raises(TaskError) as caught:
            await images.check_access(f"{registry.address}/private:{tag}", auth)
        assert lookup_error_code(str(caught.value)) == meaning, caught.value
        assert "hunter2" not in str(caught.value)


async def test_cleaning_keeps_a_nameless_image_until_its_last_container_is_removed(images, registry) -> None:
    name = f"{registry.address}/moving:1"
    registry.add("moving:1", BASE)
    await images.pull(name, AUTH)
    parent = await images.acquire("old", name)
    registry.add("moving:1", BASE, layer(("child", b"")))
    await images.pull(name, AUTH)
    child = await images.acquire("new", name)
    with pytest.raises(TaskError, match="a container uses"):
        await images.remove(name)

    images.release("new")
    await images.remove(name)
    await images.clean()
    assert await images.ids() == [parent.id]
    assert [folder.exists() for folder in child.layers] == [False, True]
    images.release("old")
    await images.clean()
    assert not parent.layers[0].exists()


async def test_pull_tells_the_bytes_of_an_unfinished_layer(images, registry, monkeypatch) -> None:
    monkeypatch.setattr(podman, "_COUNT_PERIOD", 0.01)
    registry.add("slow:1", layer(("large", os.urandom(4 * MEGABYTE))))
    counts, is_counted = [0], asyncio.Event()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Pause after a megabyte, until most of it has been counted."""
        with closing(writer):
            sent = 0
            while data := await reader.read(65536):
                writer.write(data)
                sent += len(data)
                if sent > MEGABYTE:
                    await is_counted.wait()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        responses, requests = await asyncio.open_connection(*registry.address.split(":"))
        await asyncio.gather(forward(reader, requests), forward(responses, writer), return_exceptions=True)

    async with await asyncio.start_server(relay, "127.0.0.1") as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        pull = asyncio.create_task(images.pull(f"{address}/slow:1", AUTH, on_bytes=counts.append))
        await eventually("the bytes are counted", lambda: MEGABYTE / 2 < counts[-1] < 2 * MEGABYTE)
        is_counted.set()
        await pull
    assert not list(images._podman.root.with_name("downloads").iterdir())
