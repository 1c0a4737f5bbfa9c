"""A node's blobs: the manifests, configs and layers of the cluster's images, in files named after their digests."""

import asyncio
import errno
import hashlib
import os
import shutil
import tempfile
import threading
from collections.abc import AsyncIterable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

from core.docker.images import is_digest
from core.errors import InvalidArgument, NotFound, ResourceExhausted, Unavailable
from core.files import make_private_folder, move_file, write_all
from core.logs import logger

CHUNK = 1024 * 1024
RESERVE = 256 * 1024 * 1024
"""The space that blobs leave free, in bytes, because the Raft log is on the same disk. At most 5 % of the disk."""
_PARTIAL = "partial-"
_TRASH = "trash-"

log = logger("worker.images")


class BlobWriter:
    """A partial blob. The end of the `with` block removes it unless `commit` has succeeded. The methods block.

    They raise ResourceExhausted if the disk is full or the data exceeds `limit` bytes, and Unavailable after other
    errors of the disk.
    """

    def __init__(self, path: Path, limit: int) -> None:
        self._path = path
        self._limit = limit
        self._size = 0
        self._hash = hashlib.sha256()
        with _disk_errors():
            make_private_folder(path.parent)
            descriptor, self._partial = tempfile.mkstemp(prefix=_PARTIAL, dir=path.parent)
        self._file = os.fdopen(descriptor, "wb", buffering=0)
        self._lock = threading.Lock()
        """Delays the closing of the file while a thread of a cancelled call still uses it."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def check_space(self, size: int) -> None:
        _check_space(self._path.parent, size)

    def write(self, data: bytes) -> None:
        self._size += len(data)
        if self._size > self._limit:
            raise ResourceExhausted(f"the blob has more than {self._limit} bytes")
        self._hash.update(data)
        self.check_space(len(data))
        with self._lock, _disk_errors():
            write_all(self._file.fileno(), data)

    def commit(self) -> None:
        """Make the blob visible and durable. Raises InvalidArgument if the data has another digest."""
        if (actual := self._hash.hexdigest()) != self._path.name:
            raise InvalidArgument(f"the data of blob sha256:{self._path.name} is damaged: it has sha256:{actual}")
        with self._lock, _disk_errors():
            os.fsync(self._file.fileno())
            move_file(Path(self._partial), self._path)

    def close(self) -> None:
        with self._lock:
            self._file.close()
            Path(self._partial).unlink(missing_ok=True)


class BlobStore:
    """A blob appears only when it is complete, verified and on disk. Each method may be called in any thread.

    All methods raise InvalidArgument for a malformed digest. `on_damage` is called after a damaged blob was removed.
    """

    def __init__(self, folder: Path, on_damage: Callable[[], object] = lambda: None) -> None:
        self._folder = folder
        self._on_damage = on_damage
        self._delete(_PARTIAL)
        self.empty_trash()

    def path(self, digest: str) -> Path:
        if not is_digest(digest):
            raise InvalidArgument(f"{digest[:100]!r} is not a digest: use sha256: and 64 hexadecimal digits")
        return self._folder / digest.removeprefix("sha256:")

    def has(self, digest: str) -> bool:
        return self.size(digest) is not None

    def size(self, digest: str) -> int | None:
        """Return the blob's size in bytes, or None if it is missing."""
        try:
            return self.path(digest).stat().st_size
        except OSError:
            return None

    def touch(self, digest: str) -> bool:
        """Make the clean-up treat the blob as newly written. Return False if it is missing."""
        try:
            os.utime(self.path(digest))
        except OSError:
            return False
        return True

    def expire(self, digest: str) -> None:
        """Undo `touch`: let the clean-up remove the blob as soon as no image needs it."""
        with suppress(OSError):
            os.utime(self.path(digest), (0, 0))

    def sizes(self) -> dict[str, int]:
        """Return the size of each blob, by digest."""
        digests = filter(is_digest, (f"sha256:{path.name}" for path in self._folder.glob("*")))
        return {digest: size for digest in digests if (size := self.size(digest)) is not None}

    def discard(self, digests: Iterable[str], before: float) -> bool:
        """Remove the blobs that were last written or touched before this time (seconds since the epoch).

        This is fast, because only `empty_trash` frees the space. Return whether a blob was removed.
        """
        found = False
        for path in map(self.path, digests):
            with suppress(OSError):
                if path.stat().st_mtime < before:
                    path.rename(path.with_name(_TRASH + path.name))
                    found = True
        return found

    def empty_trash(self) -> None:
        self._delete(_TRASH)

    def chunks(self, digest: str) -> Iterator[bytes]:
        """Yield the blob's data. Raises NotFound if it is missing; if it is damaged, remove it and raise at the end."""
        path, content = self.path(digest), hashlib.sha256()
        try:
            with path.open("rb", buffering=0) as file:
                while chunk := file.read(CHUNK):
                    content.update(chunk)
                    yield chunk
            if content.hexdigest() == path.name:
                return
        except OSError as error:
            if error.errno != errno.EIO:
                raise NotFound(f"cannot read blob {digest}: {error.strerror}") from None
        log.warning("a damaged blob is removed", digest=digest)
        with suppress(OSError):
            path.unlink()
        self._on_damage()
        raise NotFound(f"blob {digest} was damaged, and has been removed")

    def verify(self, digest: str) -> bool:
        """Return whether the blob exists and is intact. This reads all of it, so call it in a thread."""
        try:
            for _ in self.chunks(digest):
                pass
        except NotFound:
            return False
        return True

    def read(self, digest: str, limit: int) -> bytes:
        """Return a small blob. Raises the errors of `chunks`, and ResourceExhausted above `limit` bytes."""
        if (self.size(digest) or 0) > limit:
            raise ResourceExhausted(f"blob {digest} has more than {limit} bytes")
        return b"".join(self.chunks(digest))

    def writer(self, digest: str, limit: int) -> BlobWriter:
        return BlobWriter(self.path(digest), limit)

    async def write(self, digest: str, chunks: AsyncIterable[bytes], limit: int) -> None:
        """Store `chunks` without blocking the event loop. Raises the errors of `BlobWriter`."""
        writer = self.writer(digest, limit)
        try:
            pending = bytearray()
            async for chunk in chunks:
                pending += chunk
                if len(pending) >= CHUNK:
                    await asyncio.to_thread(writer.write, bytes(pending))
                    pending.clear()
            await asyncio.to_thread(writer.write, bytes(pending))
            await asyncio.to_thread(writer.commit)
        finally:
            await asyncio.shield(asyncio.to_thread(writer.close))

    @contextmanager
    def scratch_folder(self, size: int) -> Iterator[Path]:
        """Yield a temporary folder for `adopt`, with room for `size` bytes. Raises the errors of `BlobWriter`."""
        with _disk_errors():
            make_private_folder(self._folder)
            _check_space(self._folder, size)
            with tempfile.TemporaryDirectory(prefix=_PARTIAL, dir=self._folder) as folder:
                yield Path(folder)

    def adopt(self, digest: str, file: Path) -> None:
        """Move a file of the same filesystem into the store. The caller knows that it has this digest."""
        with file.open("rb") as opened:
            os.fchmod(opened.fileno(), 0o600)
            os.fsync(opened.fileno())
        make_private_folder(self._folder)
        move_file(file, self.path(digest))

    def _delete(self, prefix: str) -> None:
        for path in self._folder.glob(f"{prefix}*"):
            with suppress(OSError):
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    path.unlink()


def _check_space(folder: Path, size: int) -> None:
    with _disk_errors():
        disk = os.statvfs(folder)
        if disk.f_bavail * disk.f_frsize - size < min(RESERVE, disk.f_blocks * disk.f_frsize // 20):
            raise OSError(errno.ENOSPC, "")


@contextmanager
def _disk_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise ResourceExhausted(
                f"the disk with pyswarm's state folder on {os.uname().nodename} is full: free some space, and try again"
            ) from None
        raise Unavailable(f"cannot store a blob on {os.uname().nodename}: {error.strerror}") from None
