"""Downloads images from registries into the blob store, for the cluster's cache.

The executor's backend does the download, so that the engine's mirrors, proxy and certificates apply.
"""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from core.docker.image_archive import read_archive
from core.docker.image_cache import cache_name
from core.docker.images import MAX_MANIFEST, cluster_reference, engine_name
from core.docker.oci import digest_of
from core.errors import Unavailable
from worker.images.local import LocalImage, LocalImages
from worker.images.store import BlobStore
from worker.images.synced_layers import SyncedLayers
from worker.task_errors import TaskError, TemporaryError

ACCESS_TIMEOUT = 30.0


class Downloads:
    """Implements `manager.images.downloads.Downloader`."""

    def __init__(self, node_id: str, images: LocalImages, layers: SyncedLayers, store: BlobStore) -> None:
        self._layers = layers
        self.node_id = node_id
        self._images = images
        self._store = store

    async def check_access(self, origin: str, registry_auth: str) -> None:
        with _engine_errors():
            async with asyncio.timeout(ACCESS_TIMEOUT):
                await self._images.check_access(origin, registry_auth)

    async def download(self, origin: str, registry_auth: str) -> str:
        """An engine that has an image may "pull" it by digest without asking the registry.

        So the access to such an image is checked separately, and the engine does not keep a private image. It keeps a
        public one, because its layers shorten the next download.
        """
        images = self._images
        with _engine_errors():
            async with self._layers.pulling():
                had_name, ids = await images.find(origin) is not None, await images.ids()
                await images.pull(origin, registry_auth)
            try:
                details = await images.find(origin)
                if details is None:
                    raise TaskError(f"image {origin} was removed from this node during its download")
                if details.id in ids:
                    await self.check_access(origin, registry_auth)
                digest = await self._save(origin, details)
                if not registry_auth:
                    await images.tag(origin, engine_name(cluster_reference(cache_name(origin), digest)))
            finally:
                if not had_name:
                    with suppress(TaskError, TemporaryError):
                        await images.remove(origin)
        return digest

    async def read(self, digest: str) -> bytes:
        return await asyncio.to_thread(self._store.read, digest, MAX_MANIFEST)

    async def write(self, data: bytes) -> None:
        def write() -> None:
            with self._store.writer(digest_of(data), len(data)) as writer:
                writer.write(data)
                writer.commit()

        await asyncio.to_thread(write)

    async def _save(self, image: str, details: LocalImage) -> str:
        ours, theirs = socket.socketpair()
        reading = asyncio.create_task(
            asyncio.to_thread(self._store_archive, theirs, details.size, details.architecture)
        )
        try:
            with ours:
                ours.setblocking(False)
                async with self._images.save(image) as chunks:
                    async for chunk in chunks:
                        try:
                            await asyncio.get_running_loop().sock_sendall(ours, chunk)
                        except ConnectionError:  # the reader has failed, or needs no more
                            break
        finally:
            await asyncio.gather(reading, return_exceptions=True)
        return reading.result()

    def _store_archive(self, sock: socket.socket, size: int, architecture: str) -> str:
        with sock, sock.makefile("rb") as stream, self._store.scratch_folder(size) as folder:
            images = read_archive(stream, folder)
            # The containerd image store saves every platform that the engine has.
            image = max(images, key=lambda image: image.manifest["platform"]["architecture"] == architecture)
            for digest, path in image.blobs.items():
                self._store.adopt(digest, path)
        return str(image.manifest["digest"])


@contextmanager
def _engine_errors() -> Iterator[None]:
    try:
        yield
    except (TaskError, TemporaryError, TimeoutError) as error:
        raise Unavailable(str(error) or "the registry does not respond") from error
