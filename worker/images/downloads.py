"""Downloads images from registries into the blob store, for the cluster's cache.

The node's engine does the download, so that its mirrors, proxy and certificates apply.
"""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from core.errors import Unavailable
from core.image_archive import read_archive
from core.image_cache import cache_name
from core.images import MAX_MANIFEST, cluster_reference, engine_name
from core.oci import digest_of
from worker.engine.calls import Engine, EngineError, Object
from worker.images.store import BlobStore
from worker.task_errors import TaskError, TemporaryError

ACCESS_TIMEOUT = 30.0


class Downloads:
    """Implements `manager.dispatcher.image_downloads.Downloader`."""

    def __init__(self, node_id: str, engine: Engine, store: BlobStore) -> None:
        self.node_id = node_id
        self._engine = engine
        self._store = store

    async def check_access(self, origin: str, registry_auth: str) -> None:
        with _engine_errors():
            async with asyncio.timeout(ACCESS_TIMEOUT):
                await self._engine.inspect_in_registry(origin, registry_auth)

    async def download(self, origin: str, registry_auth: str) -> str:
        """An engine that has an image may "pull" it by digest without asking the registry.

        So the access to such an image is checked separately, and the engine does not keep a private image. It keeps a
        public one, because its layers shorten the next download.
        """
        engine = self._engine
        with _engine_errors():
            had_name, ids = await engine.has_image(origin), {image["Id"] for image in await engine.images()}
            await engine.pull(origin, registry_auth)
            try:
                details = await engine.inspect_image(origin)
                if details["Id"] in ids:
                    await self.check_access(origin, registry_auth)
                digest = await self._save(origin, details)
                if not registry_auth:
                    await engine.tag_image(origin, engine_name(cluster_reference(cache_name(origin), digest)))
            finally:
                if not had_name:
                    with suppress(EngineError, TemporaryError):
                        await engine.remove_image(origin)
        return digest

    async def read(self, digest: str) -> bytes:
        return await asyncio.to_thread(self._store.read, digest, MAX_MANIFEST)

    async def write(self, data: bytes) -> None:
        def write() -> None:
            with self._store.writer(digest_of(data), len(data)) as writer:
                writer.write(data)
                writer.commit()

        await asyncio.to_thread(write)

    async def _save(self, image: str, details: Object) -> str:
        ours, theirs = socket.socketpair()
        reading = asyncio.create_task(
            asyncio.to_thread(self._store_archive, theirs, details["Size"], details["Architecture"])
        )
        try:
            with ours:
                ours.setblocking(False)
                async with self._engine.save(image) as chunks:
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
