"""Builds images on this node, for clients without a Docker Engine."""

import asyncio
import hashlib
import os
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from core.docker.image_archive import SavedImage
from core.docker.images import MAX_BLOB
from core.docker.oci import Descriptor
from core.errors import FailedPrecondition
from core.files import make_private_folder, write_all
from core.memory_files import create_memory_file
from pyswarm.common.builds.docker import Docker, Output
from pyswarm.common.builds.listing import MAX_SIZE, parse_listing, write_folder
from pyswarm.common.builds.recipe import MAIN, Recipe, Sources
from pyswarm.daemon.config import BUILD_PIECES, BUILD_TIMES
from pyswarm.daemon.node_api import Blobs
from worker.images.cleaning import PIECE_IN_USE_SECONDS
from worker.images.store import CHUNK, BlobStore

MAX_PIECE = 64 << 20
_KEPT_SECONDS = 14 * 24 * 3600
_KEPT_BYTES = 2 * MAX_SIZE
_RELEASE_SECONDS = 1.0
"""BuildKit records the last use of its cache shortly after the end of a build."""


type Confined = Callable[[Path, Output], Awaitable[tuple[str, list[SavedImage]]]]
"""Builds an image from a folder, in place of the `docker` command. Returns its id, and the blobs that are needed."""


class Folder(NamedTuple):
    """The digests of a context's pieces (see `pyswarm.common.builds.listing`)."""

    listing: Sequence[str]
    data: Sequence[str]


class Job(NamedTuple):
    recipe: Recipe
    folders: Mapping[str, Folder]
    secrets: Mapping[str, bytes]
    tags: Sequence[str]
    known: Collection[str] | None
    """The ids of images whose blobs are not needed; None if no image's blobs are."""

    def needs_blobs(self, image_id: str) -> bool:
        return self.known is not None and image_id not in self.known


class NodeBuilds:
    """Runs one build at a time, because a manager has other work. All files are in `folder`."""

    def __init__(self, folder: Path, engine_url: str) -> None:
        self.pieces = BlobStore(folder / BUILD_PIECES)
        self._work = folder / "work"
        self._times = folder / BUILD_TIMES
        self._engine_url = engine_url
        self._lock = asyncio.Lock()

    async def build(
        self, job: Job, blobs: Blobs, output: Output, confined: Confined | None = None
    ) -> tuple[str, list[Descriptor]]:
        """Build an image, and write its blobs to `blobs`. Return its id and its manifests.

        `output` may be called in another thread.
        """
        if self._lock.locked():
            output("Waiting for another build on this manager")
        async with self._lock:
            inherited = {name: value for name, value in os.environ.items() if name != "DOCKER_CONTEXT"}
            docker = Docker({"HOME": str(Path.home()), **inherited, "DOCKER_HOST": self._engine_url})
            begin = time.time()
            try:
                folders = await _in_thread(docker, lambda: self._write_folders(job))
                if confined is None:
                    image_id = await _in_thread(docker, lambda: _build(docker, job, folders, output))
                    if not job.needs_blobs(image_id):
                        return image_id, []
                    images = await _in_thread(docker, lambda: self._export(docker, image_id, blobs, output))
                else:
                    image_id, images = await confined(folders[MAIN], output)
                await _keep(images, blobs)
                return image_id, [image.manifest for image in images]
            except OSError as error:
                raise FailedPrecondition(f"cannot write to {self._work}: {error.strerror}") from None
            finally:
                await _in_thread(docker, lambda: self._clean_up(begin))

    def remove_pieces(self, kept_bytes: int = _KEPT_BYTES) -> None:
        """Remove the pieces that were unused for long, and the oldest above `kept_bytes`."""
        now, used_at = time.time(), {}
        sizes = self.pieces.sizes()
        for digest in sizes:
            with suppress(FileNotFoundError):
                used_at[digest] = self.pieces.path(digest).stat().st_mtime
        newest = sorted(used_at, key=used_at.__getitem__, reverse=True)
        totals = accumulate(sizes[digest] for digest in newest)
        surplus = [digest for digest, total in zip(newest, totals, strict=True) if total > kept_bytes]
        self.pieces.discard(surplus, now - PIECE_IN_USE_SECONDS)
        self.pieces.discard(newest, now - _KEPT_SECONDS)
        self.pieces.empty_trash()

    def _write_folders(self, job: Job) -> dict[str, Path]:
        shutil.rmtree(self._work, ignore_errors=True)
        make_private_folder(self._work)
        return {name: self._write(job.tags[0], name, folder) for name, folder in job.folders.items()}

    def _export(self, docker: Docker, image_id: str, blobs: Blobs, output: Output) -> list[SavedImage]:
        return docker.export(
            image_id,
            self._work,
            lambda digest: blobs.size(digest) if blobs.touch(digest) else None,
            lambda text: output(f"image: {text}"),
        )

    def _clean_up(self, begin: float) -> None:
        shutil.rmtree(self._work, ignore_errors=True)
        self.record(begin)
        self.remove_pieces()

    def record(self, begin: float) -> None:
        """Record that a build has run until now, so that the node's clean-up recognises its cache in the engine."""
        with suppress(OSError):
            make_private_folder(self._times)
            (self._times / f"{begin:.3f}_{time.time() + _RELEASE_SECONDS:.3f}").touch()

    def _write(self, tag: str, name: str, folder: Folder) -> Path:
        # BuildKit reads only the changed files of a path that it has read before.
        path = self._work / hashlib.sha256(f"{tag} {name}".encode()).hexdigest()[:16]
        if sum(self.pieces.size(digest) or 0 for digest in folder.listing) > MAX_PIECE:  # it is read into memory
            raise FailedPrecondition("the listing of the build's folder is too large")
        write_folder(path, parse_listing(b"".join(self._chunks(folder.listing))), self._chunks(folder.data))
        return path

    def _chunks(self, digests: Iterable[str]) -> Iterator[bytes]:
        return (chunk for digest in digests for chunk in self.pieces.chunks(digest))


async def _in_thread[T](docker: Docker, function: Callable[[], T]) -> T:
    """Run the function in a thread. A cancellation ends its `docker` command, and waits for the thread."""
    thread = asyncio.create_task(asyncio.to_thread(function))
    try:
        return await asyncio.shield(thread)
    except asyncio.CancelledError:
        docker.cancel()
        await asyncio.gather(thread, return_exceptions=True)  # the next build uses the same folder
        raise


def _build(docker: Docker, job: Job, folders: Mapping[str, Path], output: Output) -> str:
    with ExitStack() as stack:
        secrets = {name: _in_memory(data, stack) for name, data in job.secrets.items()}
        return docker.build(job.recipe, Sources(folders, secrets), job.tags, output)


def _in_memory(secret: bytes, stack: ExitStack) -> Path:
    """Return the path of a file that is on no disk, and that only root can read."""
    descriptor = create_memory_file("secret")
    stack.callback(os.close, descriptor)
    write_all(descriptor, secret)
    return Path(f"/proc/{os.getpid()}/fd/{descriptor}")


async def _keep(images: Iterable[SavedImage], blobs: Blobs) -> None:
    paths = {digest: path for image in images for digest, path in image.blobs.items()}
    for digest in [digest for digest in paths if not blobs.touch(digest)]:
        await blobs.write(digest, chunks_of(paths[digest]), MAX_BLOB)


async def chunks_of(path: Path) -> AsyncIterator[bytes]:
    with await asyncio.to_thread(path.open, "rb") as file:
        while chunk := await asyncio.to_thread(file.read, CHUNK):
            yield chunk
