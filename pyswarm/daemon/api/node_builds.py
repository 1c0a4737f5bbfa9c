"""Builds images on this node, for clients without a Docker Engine."""

import asyncio
import hashlib
import os
import shutil
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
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
from pyswarm.common.builds.recipe import Recipe, Sources
from pyswarm.daemon.config import BUILD_PIECES, BUILD_TIMES
from pyswarm.daemon.node_api import Blobs
from worker.images.cleaning import PIECE_IN_USE_SECONDS
from worker.images.store import CHUNK, BlobStore

MAX_PIECE = 64 << 20
_KEPT_SECONDS = 14 * 24 * 3600
_KEPT_BYTES = 2 * MAX_SIZE
_RELEASE_SECONDS = 1.0
"""BuildKit records the last use of its cache shortly after the end of a build."""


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


class NodeBuilds:
    """Runs one build at a time, because a manager has other work. All files are in `folder`."""

    def __init__(self, folder: Path, engine_url: str) -> None:
        self.pieces = BlobStore(folder / BUILD_PIECES)
        self._work = folder / "work"
        self._times = folder / BUILD_TIMES
        self._engine_url = engine_url
        self._lock = asyncio.Lock()

    async def build(self, job: Job, blobs: Blobs, output: Output) -> tuple[str, list[Descriptor]]:
        """Build an image, and write its blobs to `blobs`. Return its id and its manifests.

        `output` is called in another thread.
        """
        if self._lock.locked():
            output("Waiting for another build on this node")
        async with self._lock:
            inherited = {name: value for name, value in os.environ.items() if name != "DOCKER_CONTEXT"}
            docker = Docker({"HOME": str(Path.home()), **inherited, "DOCKER_HOST": self._engine_url})
            thread = asyncio.create_task(asyncio.to_thread(self._build, docker, job, blobs, output))
            try:
                return await asyncio.shield(thread)
            except asyncio.CancelledError:
                docker.cancel()
                await asyncio.gather(thread, return_exceptions=True)  # the next build uses the same folder
                raise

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

    def _build(self, docker: Docker, job: Job, blobs: Blobs, output: Output) -> tuple[str, list[Descriptor]]:
        shutil.rmtree(self._work, ignore_errors=True)
        with ExitStack() as stack:
            stack.callback(self.remove_pieces)
            stack.callback(self.record, time.time())
            stack.callback(shutil.rmtree, self._work, ignore_errors=True)
            try:
                make_private_folder(self._work)
                folders = {name: self._write(job.tags[0], name, folder) for name, folder in job.folders.items()}
                secrets = {name: _in_memory(data, stack) for name, data in job.secrets.items()}
                image_id = docker.build(job.recipe, Sources(folders, secrets), job.tags, output)
                if job.known is None or image_id in job.known:
                    return image_id, []
                images = docker.export(
                    image_id,
                    self._work,
                    lambda digest: blobs.size(digest) if blobs.touch(digest) else None,
                    lambda text: output(f"image: {text}"),
                )
                _keep(images, blobs)
            except OSError as error:
                raise FailedPrecondition(f"cannot write to {self._work}: {error.strerror}") from None
        return image_id, [image.manifest for image in images]

    def record(self, begin: float) -> None:
        """Record that a build has run until now, so that the node's clean-up recognises its cache in the engine."""
        with suppress(OSError):
            make_private_folder(self._times)
            (self._times / f"{begin:.3f}_{time.time() + _RELEASE_SECONDS:.3f}").touch()

    def _write(self, tag: str, name: str, folder: Folder) -> Path:
        # BuildKit reads only the changed files of a path that it has read before.
        path = self._work / hashlib.sha256(f"{tag} {name}".encode()).hexdigest()[:16]
        write_folder(path, parse_listing(b"".join(self._chunks(folder.listing))), self._chunks(folder.data))
        return path

    def _chunks(self, digests: Iterable[str]) -> Iterator[bytes]:
        return (chunk for digest in digests for chunk in self.pieces.chunks(digest))


def _in_memory(secret: bytes, stack: ExitStack) -> Path:
    """Return the path of a file that is on no disk, and that only root can read."""
    descriptor = create_memory_file("secret")
    stack.callback(os.close, descriptor)
    write_all(descriptor, secret)
    return Path(f"/proc/{os.getpid()}/fd/{descriptor}")


def _keep(images: Iterable[SavedImage], blobs: Blobs) -> None:
    paths = {digest: path for image in images for digest, path in image.blobs.items()}
    for digest in [digest for digest in paths if not blobs.touch(digest)]:
        with paths[digest].open("rb") as file, blobs.writer(digest, MAX_BLOB) as writer:
            while chunk := file.read(CHUNK):
                writer.write(chunk)
            writer.commit()
