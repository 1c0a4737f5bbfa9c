"""The images of a node without an engine. Implements `worker.images.local.LocalImages`."""

import asyncio
import os
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from core.files import make_private_folder
from core.logs import logger
from worker.executor.containers import NoImage
from worker.executor.native.images import registries, tools
from worker.executor.native.images.catalog import Catalog, Entry, Image
from worker.executor.native.images.layers import PodmanLayers
from worker.executor.native.images.names import full_name, has_platform
from worker.executor.native.images.podman import Podman
from worker.images.local import LocalImage, OnBytes, Unused, ignore_bytes
from worker.task_errors import TaskError

CLEANING_SECONDS = 300.0

log = logger("worker.images")


class NativeImages:
    """`folder` has podman's store, and in `pulled/` a file for each pulled image, with the time of its last use.

    Images without such a file are never deleted, because they may be in no registry.
    """

    def __init__(self, folder: Path) -> None:
        self._podman = Podman(folder)
        self._catalog = Catalog(self._podman)
        self.layers = PodmanLayers(self._podman)
        self._pulled = folder / "pulled"
        self._users: dict[str, str] = {}
        """The id of each task's image."""
        self._pulls = 0
        self._deleting = asyncio.Lock()
        """A pull relies on the layers that it has found, so pulls and deletions never overlap."""
        self._may_have_garbage = asyncio.Event()

    # For containers

    async def acquire(self, task_id: str, name: str, platform: str = "") -> Image:
        """Return the image with this name or id, and keep it until `release`. Raises NoImage."""
        image = await self._catalog.image(name)
        if image is None or not has_platform(image.platform, platform):
            raise NoImage(f"image {name} is not on this node" + (platform and f" for the platform {platform}"))
        self.hold(task_id, image.id)
        return image

    def hold(self, task_id: str, image_id: str) -> None:
        """Keep the image of an earlier daemon's container until `release`."""
        self._users[task_id] = image_id

    def release(self, task_id: str) -> None:
        if image_id := self._users.pop(task_id, None):
            with suppress(OSError):  # it was not pulled
                os.utime(self._pulled / image_id)

    async def entries(self) -> Collection[Entry]:
        return await self._catalog.entries()

    async def keep_clean(self) -> None:
        """Delete images that have lost their names, until cancelled. Call `hold` for all existing containers first."""
        while True:
            self._may_have_garbage.clear()
            try:
                await self.clean()
            except TaskError as error:
                log.warning("cannot maintain the store of images", error=str(error))
            with suppress(TimeoutError):
                async with asyncio.timeout(CLEANING_SECONDS):
                    await self._may_have_garbage.wait()

    async def clean(self) -> None:
        """Delete the unused images that have no name."""
        for item in await self.unused():
            await self.delete(item.id, if_nameless=True)

    # The methods of `LocalImages`

    async def find(self, image: str) -> LocalImage | None:
        entry, found = await self._catalog.entry(image), await self._catalog.image(image)
        if entry is None or found is None:
            return None
        return LocalImage(found.id, entry.size, found.platform.partition("/")[2].partition("/")[0])

    async def config(self, image: str) -> Mapping[str, Any]:
        """Return the object `config` of the image's configuration; empty if the node lacks the image."""
        found = await self._catalog.image(image)
        return found.config if found else {}

    async def names(self) -> Collection[str]:
        return [name for entry in await self._catalog.entries() for name in entry.names if "@" not in name]

    async def ids(self) -> Collection[str]:
        return [entry.id for entry in await self._catalog.entries()]

    async def pull(self, image: str, registry_auth: str, platform: str = "", on_bytes: OnBytes = ignore_bytes) -> str:
        name, wanted = full_name(image), [f"--platform={platform}"] if platform else []
        async with self._deleting:
            self._pulls += 1
        try:
            with tools.registry_options(name, registry_auth) as options:
                output = await self._podman.pull(*options, *wanted, f"docker://{name}", on_bytes=on_bytes)
            image_id = f"sha256:{output.decode().split()[-1]}"
            with tools.tool_errors():
                make_private_folder(self._pulled)
                (self._pulled / image_id).touch()
            found = await self._catalog.image(image_id)
        finally:
            self._pulls -= 1
            self._may_have_garbage.set()
        if found is not None and not has_platform(found.platform, platform or "linux"):  # podman only warns
            raise TaskError(f"the image is for the platform {found.platform}, not for {platform or 'linux'}")
        return image

    async def check_access(self, image: str, registry_auth: str) -> None:
        await registries.read_manifest(image, registry_auth)

    async def tag(self, image: str, new_name: str) -> None:
        await self._podman.run("tag", (await self._existing(image)).id, full_name(new_name))

    async def remove(self, image: str) -> None:
        """Remove the name. `clean` deletes a pulled image that has no name left."""
        entry, name = await self._catalog.entry(image), full_name(image)
        if entry is None or name not in entry.names:
            return
        if entry.names == (name,) and entry.id in self._users.values():
            raise TaskError(f"a container uses the image {image}")
        await self._podman.run("untag", entry.id, name)
        self._may_have_garbage.set()

    async def unused(self) -> Collection[Unused]:
        entries, found, in_use = await self._catalog.entries(), [], set(self._users.values())
        for entry in entries:
            if entry.id not in in_use:
                with tools.tool_errors(), suppress(FileNotFoundError):
                    found.append(Unused((self._pulled / entry.id).stat().st_mtime, entry.id))
        return found

    async def delete(self, unused_id: str, if_nameless: bool = False) -> None:
        """Do nothing while a pull runs."""
        async with self._deleting:
            entry = await self._catalog.entry(unused_id)
            if entry is None or self._pulls or unused_id in self._users.values() or (if_nameless and entry.names):
                return
            with tools.tool_errors():
                await self._catalog.delete(unused_id)
                (self._pulled / unused_id).unlink()

    @asynccontextmanager
    async def save(self, image: str) -> AsyncIterator[AsyncIterator[bytes]]:
        found = await self._existing(image)
        # A conversion to the OCI format would drop the health check, and one to Docker's fails for zstd.
        kind = "oci-archive" if found.is_oci else "docker-archive"
        async with tools.output(
            await self._podman.command(), "save", "--quiet", f"--format={kind}", found.id
        ) as chunks:
            yield chunks

    async def _existing(self, image: str) -> Image:
        if (found := await self._catalog.image(image)) is None:
            raise NoImage(f"image {image} is not on this node")
        return found
