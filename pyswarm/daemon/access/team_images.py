"""The node's blobs for a user who is no admin, and the quota for uploads."""

from collections.abc import AsyncIterable, AsyncIterator
from time import monotonic
from typing import NamedTuple

from core.errors import NotFound, ResourceExhausted
from core.ids import new_id
from core.model import Image, ImageOrder
from core.settings.teams import Access
from manager.state.store import View
from pyswarm.daemon.access.admin_calls import AdminBlobCalls
from pyswarm.daemon.http.caller import Caller
from pyswarm.daemon.node_api import Blobs, Images
from worker.images.store import BlobWriter

_UPLOAD_SECONDS = 3600.0
"""How long a manager keeps a blob that no image has."""


class UploadKey(NamedTuple):
    user_id: str
    digest: str
    """A random id while the upload is unfinished."""


class Upload(NamedTuple):
    size: int
    written_at: float


Uploads = dict[UploadKey, Upload]


class TeamImages:
    """Implements `Images`."""

    def __init__(self, images: Images, view: View, caller: Caller, uploads: Uploads) -> None:
        self._images = images
        self.store: Blobs = TeamBlobs(images.store, view, caller, uploads)

    async def fetch(self, order: ImageOrder) -> None:
        await self._images.fetch(order)


class TeamBlobs(AdminBlobCalls):
    """Implements `Blobs`. A blob is present only if an image in `view` has it, or the user has uploaded it."""

    def __init__(self, store: Blobs, view: View, caller: Caller, uploads: Uploads) -> None:
        self._store = store
        self._view = view
        self._caller = caller
        self._uploads = uploads

    def touch(self, digest: str) -> bool:
        if not (self._is_own(digest) and self._store.touch(digest)):
            return False
        key = UploadKey(self._caller.user_id, digest)
        if key in self._uploads:
            self._uploads[key] = self._uploads[key]._replace(written_at=monotonic())
        return True

    def size(self, digest: str) -> int | None:
        return self._store.size(digest) if self._is_own(digest) else None

    def read(self, digest: str, limit: int) -> bytes:
        if not self._is_own(digest):
            raise NotFound(f"blob {digest} not found")
        return self._store.read(digest, limit)

    def writer(self, digest: str, limit: int) -> BlobWriter:
        """Return a writer, with which handlers check the free space. Only `write` counts against the quota."""
        return self._store.writer(digest, limit)

    async def write(self, digest: str, chunks: AsyncIterable[bytes], limit: int) -> None:
        self._forget_old_uploads()
        unfinished = UploadKey(self._caller.user_id, new_id())
        try:
            await self._store.write(digest, self._counted(chunks, unfinished), limit)
        finally:
            self._uploads.pop(unfinished, None)
        size = self._store.size(digest) or 0
        self._uploads[UploadKey(self._caller.user_id, digest)] = Upload(size, monotonic())

    def _forget_old_uploads(self) -> None:
        """Forget expired uploads. Also forget those in images, which would count again after the image's deletion."""
        for key, upload in list(self._uploads.items()):
            is_stored = key.user_id == self._caller.user_id and self._is_in_image(key.digest)
            if is_stored or monotonic() - upload.written_at > _UPLOAD_SECONDS:
                del self._uploads[key]

    async def _counted(self, chunks: AsyncIterable[bytes], key: UploadKey) -> AsyncIterator[bytes]:
        """Yield the chunks while the user's uploads that are in no image fit into the quota for images."""
        quotas = [team.quota.image_bytes for team, _ in self._caller.rights.at_least(Access.DEPLOYER).teams]
        is_limited = all(quotas)  # 0 means no limit
        received = 0
        async for chunk in chunks:
            received += len(chunk)
            self._uploads[key] = Upload(received, monotonic())
            if is_limited and self._bytes_outside_images() > sum(quotas):
                raise ResourceExhausted(
                    "your uploads of the last hour are larger than your team's quota for images: an admin can raise "
                    "it with `pyswarm team update`"
                )
            yield chunk

    def _bytes_outside_images(self) -> int:
        return sum(
            upload.size
            for key, upload in self._uploads.items()
            if key.user_id == self._caller.user_id and not self._is_in_image(key.digest)
        )

    def _is_own(self, digest: str) -> bool:
        return UploadKey(self._caller.user_id, digest) in self._uploads or self._is_in_image(digest)

    def _is_in_image(self, digest: str) -> bool:
        return bool(self._view.find(Image, "blob", digest))
