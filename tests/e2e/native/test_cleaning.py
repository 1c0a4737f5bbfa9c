"""A node may delete the images that it can pull again, but no layer of a container."""

import subprocess
from pathlib import Path

import pytest

from tests.e2e.native.registry_files import layer, loopback_registry
from tests.support.servers.registry import credentials
from worker.executor.native.images.podman import podman_command
from worker.executor.native.images.store import NativeImages

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def import_image(folder: Path, name: str) -> None:
    command = (*podman_command(folder), "import", "--quiet", "-", name)
    subprocess.run(command, input=layer(("imported", b"")), check=True)


async def delete_unused(images: NativeImages) -> None:
    for item in await images.unused():
        await images.delete(item.id)


async def test_cleaning_keeps_used_layers_and_imported_images(tmp_path: Path):
    folder, base = tmp_path / "images", layer(("base", b""))
    earlier = NativeImages(folder)
    with loopback_registry(tmp_path) as registry:
        for name in ("used", "unused"):
            registry.add(f"{name}:1", base, layer((name, b"")))
            await earlier.pull(f"{registry.address}/{name}:1", credentials())
    used = await earlier.acquire("task", f"{registry.address}/used:1")
    import_image(folder, "docker.io/library/imported:1")
    assert await earlier.find("imported:1") is not None

    images = NativeImages(folder)  # the next daemon
    images.hold("task", used.id)
    await images.clean()
    assert len(await images.ids()) == 3, "the images have names"
    await delete_unused(images)
    assert {path.name for path in folder.glob("root/overlay/*/diff/*")} == {"base", "used", "imported"}
    images.release("task")
    await delete_unused(images)
    assert {path.name for path in folder.glob("root/overlay/*/diff/*")} == {"imported"}
